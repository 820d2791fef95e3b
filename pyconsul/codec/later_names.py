"""The fields and configuration keys of Consul after 1.16.1 that pyconsul refuses, each with what to do instead."""

_ONE_PORT = "Register one service for each port"
_NO_MATCH = "Match the header exactly, by its prefix or suffix, or by a regular expression"
_REMOVE = "Remove it"
_REMEDIES = {
    "ports": _ONE_PORT,
    "localserviceports": _ONE_PORT,
    "ai": "Describe the service by tags or metadata",
    "tokennameformat": "Remove it, and tell the tokens of logins apart by the metadata in their description",
    "defaultintentionpolicy": 'Write an intention from "*" to "*" with that action, and remove the key',
    "raftprevotedisabled": _REMOVE,
    "httpmaxrequestbodysize": "Remove it. limits.kv_max_value_size and limits.txn_max_req_len limit the writes of keys",
    "contains": _NO_MATCH,
    "ignorecase": _NO_MATCH,
    "caseinsensitive": "Match the path by a regular expression",
    "requestnormalization": _REMOVE,
}


def later_note(path: str) -> str:
    """Returns what to append to the error about an unknown field or key, or "" unless it is one of a later Consul.

    ``path`` may be dotted, and its last name may be written in CamelCase or in snake_case.
    """
    remedy = _REMEDIES.get(path.rpartition(".")[2].replace("_", "").lower())
    return f": it is from a Consul later than 1.16.1, and pyconsul lacks it. {remedy}" if remedy else ""
