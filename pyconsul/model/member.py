"""The fields of a member of the gossip pool in JSON."""

from pyconsul.codec.fields import INTEGER, TEXT, TEXT_MAP, Field

MEMBER = (
    Field("Name", "name", TEXT),
    Field("Addr", "address", TEXT),
    Field("Port", "port", INTEGER),
    Field("Tags", "tags", TEXT_MAP),
    Field("Status", "status", INTEGER),
    Field("ProtocolMin", "protocol_min", INTEGER),
    Field("ProtocolMax", "protocol_max", INTEGER),
    Field("ProtocolCur", "protocol_cur", INTEGER),
    Field("DelegateMin", "delegate_min", INTEGER),
    Field("DelegateMax", "delegate_max", INTEGER),
    Field("DelegateCur", "delegate_cur", INTEGER),
)
