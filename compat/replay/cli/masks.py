"""Hides what differs from run to run in the output of commands against several servers."""

import re

from compat.replay.cli.agents import sorted_lines
from compat.replay.cli.recordings import Recording

NODE_ID = re.compile(r"\b[0-9a-f]{8}\b(?!-)")
INFO_VALUE = re.compile(r"^(\t(?!acl|bootstrap|known|leader |server|version = 1|protocol|prerelease).*? =).*$", re.M)
RTT = re.compile(r"rtt: [0-9.]+ ms")
PORTS = re.compile(r"read tcp 127.0.0.\d+:\d+->127.0.0.\d+:\d+: read: .*")
STATE = re.compile(
    r"((?:Last Contact|Last Term|Last Index|Failure Tolerance|Leader|Status):\s+|"
    r'"(?:LastContact|StableSince|Status)": |'
    r'"(?:LastTerm|LastIndex|FailureTolerance|OptimisticFailureTolerance)": |"Leader": )[^\n,]*'
)
VOTER_LINE = re.compile(r'^ {8}"[0-9a-f-]{36}",?\n', re.M)
"""Whether the third server has its vote yet is a matter of time."""
LATER_TAGS = re.compile(r",ap=default|(?<=,build=1.16.1:)pyconsul|,format=\d+|,pyconsul=[\d.]+")
OWN_LINES = re.compile(
    r'^ *(?:"DataFormat"|"PyconsulVersion"|Data Format|Pyconsul|Stored Format|Way Back):.*\n|,\s*"StoredData": {[^}]*}',
    re.M,
)
PARTITION = re.compile(r"  (?:Partition|default  )(?=  (?:Segment|<))")
PEER_COLUMNS = re.compile(r"^(Node .*  RaftProtocol|.*  (?:true|false)   3)  .*$", re.M)
"""What 1.16, whose form we print, shows beyond the recorded 1.10."""
SECONDS = re.compile(r"Completed in [0-9.]+ seconds")
"""What the notes of the recordings say to vary."""


def masked(recording: Recording, text: str) -> str:
    text = RTT.sub("rtt: TIME", NODE_ID.sub("NODEID", PORTS.sub("REASON", SECONDS.sub("SECONDS", text))))
    if recording.group == "members":
        text = LATER_TAGS.sub("", PARTITION.sub("", text))
    if "list-peers" in recording.argv:
        text = PEER_COLUMNS.sub(r"\1", text)
    if recording.group == "info":
        text = INFO_VALUE.sub(r"\1 VALUE", text)
    if recording.argv[:3] == ["operator", "autopilot", "state"]:
        text = VOTER_LINE.sub("", OWN_LINES.sub("", text))
        text = "".join(sorted(set(STATE.sub(r"\1VALUE", text).splitlines(keepends=True))))
    if "list-peers" in recording.argv or "-near=_agent" in recording.argv:
        text = sorted_lines(re.sub(r"leader  |follower", "ROLE    ", text))
    return text
