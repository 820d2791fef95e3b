"""Finds the characters that agents refuse in the path of a request.

Python's and Go's own tests for printable characters also refuse every character that is newer than their Unicode
tables. This list is fixed, so that a key works with every interpreter.
"""

import re

find_unprintable = re.compile(
    "["
    r"\x00-\x1f\x7f-\x9f"  # control characters
    r"\xa0\u1680\u2000-\u200a\u2028\u2029\u202f\u205f\u3000"  # separators, except the space
    r"\xad\u0600-\u0605\u061c\u06dd\u070f\u0890\u0891\u08e2\u180e\u200b-\u200f\u202a-\u202e\u2060-\u206f"  # formatting
    r"\ufeff\ufff0-\ufffb\U000110bd\U000110cd\U00013430-\U0001343f\U0001bca0-\U0001bca3\U0001d173-\U0001d17a"
    r"\ud800-\uf8ff"  # surrogates and private use
    r"\ufdd0-\ufdef\ufffe\uffff\U0001fffe\U0001ffff\U0002fffe\U0002ffff\U0003fffe\U0003ffff"  # noncharacters
    r"\U00040000-\U000e00ff\U000e01f0-\U0010ffff"  # empty planes, tags and private use, but not variation selectors
    "]"
).search
"""Searches a string for the first character that is not allowed in a request's path. Returns a match or None."""
