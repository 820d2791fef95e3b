"""The flags of ``pyconsul agent``.

Almost every flag sets a configuration key and is declared with that key.
"""

from collections.abc import Iterator

from pyconsul.codec.go_flags import BOOL, INT, PAIRS, STRING, STRINGS, Flag, FlagSet, ParsedFlags
from pyconsul.config.keys import CONFIG
from pyconsul.config.schema import IGNORED, Key, Tree, leaves, put
from pyconsul.config.schema import MAP as KEY_MAP
from pyconsul.config.schema import STRINGS as KEY_STRINGS


def _flag(key: Key) -> Flag:
    text = (key.help if key.effect != IGNORED else f"Not served: {key.help}").replace("`", "")
    if key.kind == KEY_STRINGS:
        return Flag(key.flag, STRINGS, f"{text} Repeat the flag for each one.")
    if key.kind == KEY_MAP:
        return Flag(key.flag, PAIRS, f"{text} May be repeated.", separator=":")
    kind = key.kind if key.kind in (BOOL, INT) else STRING
    return Flag(key.flag, kind, text, optional=True)


def _with_keys() -> Iterator[tuple[Flag, str]]:
    for path, key in leaves(CONFIG.keys):
        if key.flag:
            yield _flag(key), path


OLD_FLAGS = {"join": "retry-join", "join-wan": "retry-join-wan"}
"""Maps deprecated flags, which are accepted with a warning, to their replacements."""

PATHS = {flag.name: (flag, path) for flag, path in sorted(_with_keys(), key=lambda pair: pair[0].name)}
"""Maps the name of each flag that sets a configuration key to the flag and the key's dotted path."""

AGENT_FLAGS = FlagSet(
    (flag for flag, _ in PATHS.values()),
    Flag(
        "config-dir",
        STRINGS,
        "Directory whose .hcl and .json files are read as configuration, in the order of their names. May be repeated.",
        into="config-file",
    ),
    Flag(
        "config-file",
        STRINGS,
        "Configuration file to read, in HCL or JSON. May be repeated, and later files override earlier ones.",
    ),
    Flag(
        "config-format", STRING, "Read all configuration files in this format, whatever their extension: hcl or json."
    ),
    Flag(
        "dev",
        BOOL,
        "Run a single server for development, on 127.0.0.1 and with the web UI. Its data is lost when it stops.",
    ),
    Flag("hcl", STRINGS, "Configuration as HCL text, which overrides files and other flags. May be repeated."),
    (Flag(old, STRINGS, f"Deprecated name of -{new}.", into=new) for old, new in OLD_FLAGS.items()),
    Flag("non-voting-server", BOOL, "Deprecated name of -read-replica.", optional=True, into="read-replica"),
)
"""Every flag of ``pyconsul agent``."""


def config_of_flags(parsed: ParsedFlags) -> tuple[Tree, Tree]:
    """Converts parsed flags to two configuration trees: one with the list-valued keys, and one with all others.

    They are separate because the lists are merged before the configuration files, and the other values after them.
    """
    lists: Tree = {}
    others: Tree = {}
    for flag, path in PATHS.values():
        if flag.name in parsed.given:
            put(lists if flag.type == STRINGS else others, path, parsed.optional(flag.name))
    return lists, others


def key_of_flag(name: str) -> str:
    """Returns the dotted configuration key that a flag sets, or an empty string if it sets none."""
    flag = AGENT_FLAGS.get(name)
    _, path = PATHS.get(flag.into if flag is not None else name, (None, ""))
    return path
