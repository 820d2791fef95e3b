"""The types of parsed HCL that plain JSON values cannot express."""


class HclBlocks(list[dict[str, object]]):
    """The list of all HCL blocks with the same key. A single ``ports { ... }`` is a list with one item."""


class Repeated(list[object]):
    """The values of a duplicate key in a JSON object."""


def put_item(items: dict[str, object], name: str, value: object) -> None:
    """Adds an item. Lists and blocks of a duplicate key are concatenated; of other values the last wins."""
    earlier = items.get(name)
    if isinstance(value, list) and isinstance(earlier, list):
        earlier.extend(value)
    else:
        items[name] = value


def unwrap_blocks(value: object) -> object:
    """Unwraps the one-element lists that HCL-to-JSON converters put around every object."""
    if isinstance(value, list) and len(value) == 1 and isinstance(value[0], dict):
        return {name: unwrap_blocks(item) for name, item in value[0].items()}
    return value
