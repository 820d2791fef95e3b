"""Tests of the official client that do not pass: the only place that lists them.

The run fails when another one fails, and when one of these passes: then it goes from here.
"""

REASONS: dict[str, str] = {
    "an execution trace is of a Go program": """
        TestAPI_DebugTrace
    """,
    "services get no virtual addresses": """
        TestAPI_Internal_AssignServiceVirtualIP
    """,
    "clusters are not connected to each other (peering)": """
        TestAPI_Peering_ACLDeny
        TestAPI_Peering_GenerateToken_ExternalAddresses
        TestAPI_Peering_GenerateToken_Read_Establish_Delete
        TestAPI_Peering_List
    """,
    "an agent says 'certificate required' to who shows none; the test wants 'bad certificate'": """
        TestAPI_ClientTLSOptions
    """,
}
"""The tests for each reason, one on a line."""

NOT_PASSING = {name: why for why, names in REASONS.items() for name in names.split()}
"""The reason for each."""
