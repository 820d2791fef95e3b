"""DNS messages as dnspython reads and writes them, and what must not be read."""

import ipaddress
import struct

import dns.edns
import dns.flags
import dns.message
import dns.name
import dns.rcode
import dns.rrset
import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.dns import wire
from pyconsul.dns.wire import ClientSubnet, MessageWriter, RcodeError, Record, read_question, read_records
from pyconsul.errors import DecodeError

LABELS = st.text("abcXYZ019-_", min_size=1, max_size=63)
NAMES = st.lists(LABELS, min_size=1, max_size=3).map(".".join)
OWNERS = st.one_of(st.just(""), NAMES)
TTLS = st.integers(0, 2**31 - 1)
RECORDS = st.one_of(
    st.builds(wire.address_record, OWNERS, TTLS, st.one_of(st.ip_addresses(v=4), st.ip_addresses(v=6)).map(str)),
    st.builds(wire.srv_record, OWNERS, TTLS, st.integers(0, 65535), st.integers(0, 65535), NAMES),
    st.builds(wire.txt_record, OWNERS, TTLS, st.text(max_size=600)),
    st.builds(lambda owner, ttl, target: Record(owner, wire.CNAME, ttl, target=target), OWNERS, TTLS, NAMES),
)
QUESTION = dns.message.make_query("web.service.consul", "A").to_wire()


def as_dnspython(record: Record) -> tuple[str, int, int, str]:
    """Owner, type, TTL and data as text."""
    if record.type == wire.TXT:
        parts, at = [], 0
        while at < len(record.data):
            parts.append(record.data[at + 1 : at + 1 + record.data[at]])
            at += 1 + record.data[at]
        data = repr(parts)
    elif record.type in (wire.A, wire.AAAA):
        data = str(ipaddress.ip_address(record.data))
    else:
        numbers = [str(int.from_bytes(record.data[at : at + 2], "big")) for at in range(0, len(record.data), 2)]
        data = " ".join([*numbers, f"{record.target}."])
    return (record.owner or "web.service.consul") + ".", record.type, record.ttl, data


def seen(rrset: dns.rrset.RRset) -> tuple[str, int, int, str]:
    [rdata] = rrset
    if rdata.rdtype == wire.TXT:
        data = repr(list(rdata.strings))
    else:
        data = str(ipaddress.ip_address(str(rdata))) if rdata.rdtype in (wire.A, wire.AAAA) else str(rdata)
    return str(rrset.name), int(rdata.rdtype), rrset.ttl, data


@pytest.mark.gate
@given(st.lists(RECORDS, max_size=8), st.lists(RECORDS, max_size=4), st.booleans())
def test_written_records_are_read_back_unchanged_by_dnspython(
    answers: list[Record], others: list[Record], compress: bool
) -> None:
    writer = MessageWriter(read_question(QUESTION), compress)
    writer.add(answers)
    writer.add(())
    writer.add(others)
    message = dns.message.from_wire(writer.end(wire.AUTHORITATIVE), one_rr_per_rrset=True)
    assert message.question == dns.message.from_wire(QUESTION).question
    assert [seen(each) for each in message.answer] == [as_dnspython(each) for each in answers]
    assert [seen(each) for each in message.additional] == [as_dnspython(each) for each in others]


@given(NAMES, st.sampled_from(["A", "SRV", "ANY"]), st.booleans())
def test_queries_of_dnspython_are_parsed(name: str, kind: str, with_subnet: bool) -> None:
    asked = dns.message.make_query(name, kind)
    if with_subnet:
        asked.use_edns(0, payload=1400, options=[dns.edns.ECSOption("192.0.2.0", 24)])
    question = read_question(asked.to_wire())
    assert (question.id, question.name, question.type) == (asked.id, name, int(asked.question[0].rdtype))
    assert question.payload == (1400 if with_subnet else None)
    assert question.subnet == (ClientSubnet(1, 24, b"\xc0\x00\x02") if with_subnet else None)
    answer = dns.message.from_wire(wire.write_rcode(question, wire.NXDOMAIN))
    assert asked.is_response(answer)
    assert answer.payload == asked.payload
    assert [str(option) for option in answer.options] == [str(option) for option in asked.options]


def test_unsupported_queries_are_refused() -> None:
    """A later EDNS, and other classes than the internet's."""
    for asked, code in (
        (dns.message.make_query("web.service.consul", "A", use_edns=1), dns.rcode.BADVERS),
        (dns.message.make_query("version.bind", "TXT", "CH"), dns.rcode.REFUSED),
    ):
        with pytest.raises(RcodeError) as raised:
            read_question(asked.to_wire())
        answer = dns.message.from_wire(wire.write_rcode(raised.value.question, raised.value.code))
        assert asked.is_response(answer)
        assert (answer.rcode(), answer.edns) == (code, 0 if asked.edns == 1 else -1)
    assert read_question(dns.message.make_query("web.service.consul", "A", "ANY").to_wire()).type == wire.A


def test_records_whose_target_name_cannot_be_encoded_are_left_out() -> None:
    writer = MessageWriter(read_question(QUESTION), True)
    good = wire.srv_record("", 0, 1, 80, "a.consul")
    writer.add([wire.srv_record("", 0, 1, 80, target) for target in ("x" * 64, "a..b", ".".join(["x" * 60] * 5))])
    writer.add([good])
    message = dns.message.from_wire(writer.end(0))
    assert (len(message.answer), len(message.authority)) == (0, 1)


def test_a_truncated_query_is_refused() -> None:
    asked = dns.message.make_query("web.service.consul", "A", use_edns=0, payload=1400).to_wire()
    for length in range(len(asked)):
        with pytest.raises(DecodeError) as raised:
            read_question(asked[:length])
        assert isinstance(raised.value, RcodeError) is (length >= wire.HEADER_BYTES)


@pytest.mark.parametrize(
    "name", [b"\xc0\x0c", b"\x03abc\xc0\x0c", b"\x40" + b"a" * 64 + b"\0", b"\x3f" + b"a" * 63 + b"\0", b"\x01a" * 200]
)
def test_malformed_names_in_queries_give_formerr(name: bytes) -> None:
    """Pointers, long labels and long names are refused; a label of 63 bytes is not."""
    data = QUESTION[: wire.HEADER_BYTES] + name + b"\0\1\0\1"
    if name[0] == 63:
        assert read_question(data).name == "a" * 63
        return
    with pytest.raises(RcodeError) as raised:
        read_question(data)
    assert raised.value.code == wire.FORMERR


@pytest.mark.parametrize(
    ("family", "source", "address", "network"),
    [
        (1, 24, b"\xc0\x00\x02", "192.0.2.0"),
        (2, 9, b"\x20\x01", "2001::"),
        (0, 0, b"", "0.0.0.0"),
        (1, 255, b"\xc0\x00\x02", ""),
        (1, 24, b"\xc0", ""),
        (9, 24, b"abc", ""),
    ],
)
def test_the_client_subnet_option_is_parsed_or_gives_formerr(
    family: int, source: int, address: bytes, network: str
) -> None:
    asked = dns.message.make_query("web.query.consul", "A", use_edns=0).to_wire()
    option = struct.pack(">HHHBB", wire.SUBNET_OPTION, 4 + len(address), family, source, 0) + address
    data = asked[:-2] + len(option).to_bytes(2, "big") + option
    if network:
        subnet = read_question(data).subnet
        assert subnet is not None and subnet.network == network
        return
    with pytest.raises(RcodeError) as raised:
        read_question(data)
    assert raised.value.code == wire.FORMERR


def test_a_dns_response_is_not_answered() -> None:
    with pytest.raises(DecodeError) as raised:
        read_question(dns.message.make_response(dns.message.from_wire(QUESTION)).to_wire())
    assert not isinstance(raised.value, RcodeError)


def test_records_of_a_recursor_are_parsed() -> None:
    answer = dns.message.make_response(dns.message.make_query("a.example.com", "A"))
    answer.answer.append(dns.rrset.from_text("a.example.com.", 5, "IN", "CNAME", "b.example.com."))
    answer.answer.append(dns.rrset.from_text("b.example.com.", 6, "IN", "A", "192.0.2.1"))
    data = answer.to_wire()
    assert read_records(data) == [
        Record("a.example.com", wire.CNAME, 5, target="b.example.com"),
        Record("b.example.com", wire.A, 6, bytes((192, 0, 2, 1))),
    ]
    for length in range(len(data)):
        with pytest.raises(DecodeError):
            read_records(data[:length])


def test_zone_is_read_from_a_denial_and_is_empty_if_the_denial_lacks_it_or_is_cut_off() -> None:
    denial = dns.message.make_response(dns.message.make_query("web.service.consul", "A"))
    bare = denial.to_wire()
    denial.authority.append(dns.rrset.from_text("consul.", 0, "IN", "SOA", "ns. admin. 1 1 1 1 0"))
    data = denial.to_wire()
    assert (wire.read_zone(data), wire.read_zone(bare)) == ("consul", "")
    assert {wire.read_zone(data[:length]) for length in range(len(bare) + 2)} == {""}
    denial.answer.append(dns.rrset.from_text("web.service.consul.", 5, "IN", "CNAME", "gone.consul."))
    assert wire.read_zone(denial.to_wire()) == ""


@pytest.mark.parametrize("name", [b"\xc0\x0c", b"\xc0\x20", b"\x01a\xc0\x0c"])
def test_a_loop_of_compression_pointers_is_refused(name: bytes) -> None:
    data = b"\0\0\x81\x80\0\0\0\1\0\0\0\0" + name + b"\0\1\0\1\0\0\0\0\0\4\1\2\3\4"
    with pytest.raises(DecodeError):
        read_records(data)
