"""What the catalog accepts, and DNS cannot express or strict resolvers reject."""

ODD_NODE_NAMES = ("with space", "a..b", "dot.", "-dash", "dash-", "münchen", "a\\b", "*", "x" * 64, "y." * 119 + "y")
ODD_ADDRESSES = (
    "", ".", " 10.0.0.1", "10.0.0.1:80", "10.0.0", "010.0.0.1", "[fd00::1]", "http://web", "unix:///run/web.sock",
    "a..b", "a\0b", "x" * 64, "y." * 130,
)  # fmt: skip
ODD_METADATA = ({"empty": ""}, {"rfc1035-empty": ""}, {"bytes": '\0ü"\\'}, {"long": "x" * 5000}, {"huge": "x" * 70_000})
