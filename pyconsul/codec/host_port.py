"""Joins and splits ``host:port`` addresses, with the brackets that IPv6 addresses need."""


def join_host_port(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def split_host_port(address: str) -> tuple[str, int]:
    """Splits ``host:port`` or ``[host]:port`` into host and port. Raises ValueError if the port is not a number."""
    host, _, port = address.rpartition(":")
    return host.strip("[]"), int(port)


def partition_address(address: str) -> tuple[str, str | None]:
    """Splits an address that a user typed into its host and its port, without validating the port.

    The port is None if there is none, as in a bare IPv6 address. With misplaced brackets, the whole text is the host.
    """
    if address.startswith("["):
        host, bracket, rest = address[1:].partition("]")
        return (host, rest[1:] if rest else None) if bracket and rest[:1] in ("", ":") else (address, None)
    host, _, port = address.partition(":")
    return (host, port) if address.count(":") == 1 else (address, None)
