"""Structured logging: key-value pairs on log records.

``logger.info("snapshot complete", extra=pairs(index=7))`` logs ``snapshot complete: index=7``.
logs/log_lines.py formats the line.
"""


def pairs(**values: object) -> dict[str, object]:
    """Returns the ``extra`` argument that attaches key-value pairs to a log record. Exceptions become their text."""
    return {"pairs": {name: str(value) if isinstance(value, Exception) else value for name, value in values.items()}}
