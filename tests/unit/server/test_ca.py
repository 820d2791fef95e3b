"""The certificate authority: its first root, what operators change, and whether others can check what it signs."""

import asyncio
import logging
import sys
import threading
from typing import Any
from unittest.mock import Mock

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from msgspec.structs import replace

from pyconsul.errors import CallerError
from pyconsul.model.ca import CaState
from pyconsul.server.connect.ca import CHECK_SECONDS, DUE_SECONDS, CertificateAuthority
from pyconsul.server.connect.certificates import new_csr, new_key
from pyconsul.state.archive.ca_records import ca_to_records
from pyconsul.state.archive.kinds import CA_PROVIDER_STATE
from pyconsul.state.fsm.commands import AuthoritySet
from pyconsul.testing.local_backend import LocalConsensus
from pyconsul_cli.certificates import create_ca
from tests.support.set_clock import SetClock

DAY = 24 * 3600.0
NOW = 1_700_000_000.0
CLUSTER = "11111111-2222-3333-4444-555555555555"


@pytest.fixture
async def setting() -> tuple[CertificateAuthority, LocalConsensus, SetClock]:
    clock = SetClock(NOW)
    consensus = LocalConsensus(clock, "n", "", "")
    authority = CertificateAuthority(consensus, clock, logging.getLogger("test"), "dc1", {"cluster_id": CLUSTER})
    await authority.begin()
    return authority, consensus, clock


Setting = tuple[CertificateAuthority, LocalConsensus, SetClock]


def current(consensus: LocalConsensus) -> CaState:
    found = consensus.store.ca.current
    assert found is not None
    return found


def certificate(text: str) -> x509.Certificate:
    return x509.load_pem_x509_certificate(text.encode())


async def test_the_first_root_is_self_signed_and_created_once(setting: Setting) -> None:
    authority, consensus, _ = setting
    first = current(consensus)
    (root,) = first.roots
    found = certificate(root.certificate)
    found.verify_directly_issued_by(found)
    names = found.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.UniformResourceIdentifier) == [f"spiffe://{CLUSTER}.consul"]
    assert first.trust_domain == f"{CLUSTER}.consul" and first.create_index == first.modify_index == 1
    await authority.begin()
    assert current(consensus) == first


async def test_a_new_leaf_ttl_keeps_the_root_and_a_new_key_size_rotates_it(setting: Setting) -> None:
    authority, consensus, clock = setting
    (first,) = current(consensus).roots
    await authority.configure("consul", {"LeafCertTTL": "1h"})
    assert current(consensus).roots == [first] and current(consensus).config["LeafCertTTL"] == "1h"
    await authority.configure("consul", {"LeafCertTTL": "1h", "PrivateKeyBits": 384})
    new, old = current(consensus).roots
    assert (new.key_bits, new.retired, old.id, old.retired, old.private_key) == (384, 0, first.id, clock.now, "")
    (bridge,) = map(certificate, new.intermediates)
    bridge.verify_directly_issued_by(certificate(first.certificate))
    assert bridge.public_key() == certificate(new.certificate).public_key()


@pytest.mark.parametrize(("years", "trusts_the_old_one"), [(9.5, True), (11, False), (-30, False)])
@pytest.mark.virtual_time
async def test_the_root_is_rotated_when_the_clock_is_near_its_expiry_or_outside_its_validity(
    setting: Setting, years: float, trusts_the_old_one: bool
) -> None:
    authority, consensus, clock = setting
    (first,) = current(consensus).roots
    clock.now += years * 365 * DAY
    duty = asyncio.create_task(authority.lead())
    await asyncio.sleep(5 * CHECK_SECONDS)
    assert current(consensus).roots == [first], "the clock may be set soon"
    replaced = asyncio.Event()
    consensus.store.watches.table("ca", replaced.set)
    clock.now += DUE_SECONDS
    await replaced.wait()
    new, old = current(consensus).roots
    assert old.id == first.id and new.not_before <= clock.now < new.not_after
    assert bool(new.intermediates) == trusts_the_old_one
    clock.now += DUE_SECONDS
    await asyncio.sleep(5 * CHECK_SECONDS)
    assert current(consensus).roots == [new, old]
    duty.cancel()


class SteppedClock(SetClock):
    """Its wall clock is wrong by ``error_s``."""

    error_s = 0.0

    def wall(self) -> float:
        return self.now + self.error_s


class Leader:
    """A CA whose periodic check runs when a test says so."""

    def __init__(self) -> None:
        self.clock = SteppedClock(NOW)
        self.consensus = LocalConsensus(self.clock, "n", "", "")
        self.authority = CertificateAuthority(self.consensus, self.clock, logging.getLogger("test"), "dc1", {})

    async def rotate(self) -> None:
        await self.authority.begin()
        await self.authority.configure("consul", {"PrivateKeyBits": 384})

    async def roots_after(self, seconds: float) -> int:
        self.clock.now += seconds
        await self.authority._prune_retired()
        return len(current(self.consensus).roots)


async def test_a_retired_root_is_pruned_after_two_leaf_ttls_and_a_grace_period() -> None:
    leader = Leader()
    await leader.rotate()
    assert [await leader.roots_after(seconds) for seconds in (5.9 * DAY, 0.2 * DAY, DUE_SECONDS)] == [2, 2, 1]


async def test_a_new_leader_whose_clock_is_briefly_ahead_prunes_no_root() -> None:
    leader = Leader()
    await leader.rotate()
    leader.authority = CertificateAuthority(leader.consensus, leader.clock, logging.getLogger("test"), "dc1", {})
    for error_s in (40 * DAY, 0, 40 * DAY):
        leader.clock.error_s = error_s
        assert await leader.roots_after(DUE_SECONDS) == 2


async def test_a_root_that_was_retired_while_the_clock_was_behind_is_kept_for_two_leaf_ttls() -> None:
    leader = Leader()
    leader.clock.error_s = -40 * DAY
    await leader.rotate()
    leader.clock.error_s = 0
    assert [await leader.roots_after(days * DAY) for days in (1, 4.9, 0.2, 1)] == [2, 2, 2, 1]


async def test_the_grace_period_before_a_retired_root_is_pruned_restarts_with_each_term_as_leader() -> None:
    leader = Leader()
    await leader.rotate()
    await leader.roots_after(7 * DAY)
    leader.clock.now += DUE_SECONDS
    duty = asyncio.create_task(leader.authority.lead())
    await asyncio.sleep(0)  # its first check
    assert await leader.roots_after(0) == 2
    duty.cancel()


@pytest.mark.parametrize(
    ("provider", "config", "text"),
    [
        ("vault", {}, "only the built-in"),
        ("consul", {"LeafCertTTL": "1m"}, "leaf cert TTL must be greater or equal than 1h0m0s"),
        ("consul", {"LeafCertTTL": "x"}, "LeafCertTTL: time: invalid duration"),
        ("consul", {"IntermediateCertTTL": "80h"}, r"3 \* LeafCertTTL \(>=216h0m0s\)"),
        ("consul", {"PrivateKeyType": "dsa"}, "must be either 'ec' or 'rsa'"),
        ("consul", {"PrivateKeyBits": 257}, "EC key length"),
        ("consul", {"PrivateKey": "no key"}, "error parsing private key"),
    ],
)
async def test_an_invalid_ca_configuration_is_refused_and_the_current_one_is_kept(
    setting: Setting, provider: str, config: dict[str, Any], text: str
) -> None:
    authority, consensus, _ = setting
    before = current(consensus)
    with pytest.raises(CallerError, match=text):
        await authority.configure(provider, config)
    assert current(consensus) == before


@pytest.mark.parametrize("bits", [384, 384.0, "384"])
async def test_numeric_settings_are_accepted_as_int_float_or_string(setting: Setting, bits: Any) -> None:
    authority, consensus, _ = setting
    await authority.configure("consul", {"PrivateKeyBits": bits, "LeafCertTTL": 7200e9, "RootCertTTL": None})
    leaf = await authority.certify("web", new_csr()[1])
    assert (current(consensus).roots[0].key_bits, leaf.not_after) == (384, NOW + 7200)
    as_number = replace(current(consensus), config={"PrivateKeyBits": 384})
    assert (
        dict(ca_to_records(current(consensus)))[CA_PROVIDER_STATE] == dict(ca_to_records(as_number))[CA_PROVIDER_STATE]
    )


@pytest.mark.parametrize(
    "stored",
    [{"PrivateKeyBits": 256.0}, {"IntermediateCertTTL": "100000h"}, {"LeafCertTTL": "30m", "SkipValidate": True}],
)
async def test_a_ca_configuration_stored_by_consul_allows_signing_and_can_be_replaced(
    setting: Setting, stored: Any
) -> None:
    authority, consensus, _ = setting
    first = current(consensus)
    await consensus.write(AuthoritySet(replace(first, config=stored), first.modify_index))
    assert (await authority.certify("web", new_csr()[1])).root_id == first.roots[0].id
    await authority.configure("consul", {})
    assert current(consensus).roots == first.roots


@pytest.mark.slow
def test_other_threads_run_while_an_rsa_key_is_made() -> None:
    """cryptography holds the GIL before 47."""
    new_key("rsa", 2048)  # imports release it, too
    has_run, has_given_up = threading.Event(), threading.Event()

    def make_keys() -> None:
        if not any(new_key("rsa", 2048) and has_run.is_set() for _ in range(50)):
            has_given_up.set()

    thread, interval = threading.Thread(target=make_keys), sys.getswitchinterval()
    sys.setswitchinterval(1000)  # Python takes the GIL from no thread
    try:
        thread.start()
        has_run.set()
        thread.join()
    finally:
        sys.setswitchinterval(interval)
    assert not has_given_up.is_set()


async def test_an_rsa_key_is_validated_only_once(setting: Setting, monkeypatch: pytest.MonkeyPatch) -> None:
    """That would hold the interpreter's lock for longer than gossip waits."""
    authority, consensus, _ = setting
    await authority.configure("consul", {"PrivateKeyType": "rsa"})
    load = Mock(wraps=serialization.load_pem_private_key)
    monkeypatch.setattr(serialization, "load_pem_private_key", load)
    leaf = await authority.certify("web", new_csr()[1])
    certificate(leaf.chain).verify_directly_issued_by(certificate(current(consensus).roots[0].certificate))
    assert [call.kwargs for call in load.call_args_list] == [{"unsafe_skip_rsa_key_validation": True}]


async def test_signing_with_an_expired_root_fails_with_root_expired(setting: Setting) -> None:
    authority, _, clock = setting
    clock.now += 11 * 365 * DAY
    with pytest.raises(CallerError, match="root expired"):
        await authority.certify("web", new_csr()[1])


async def test_a_supplied_root_and_key_are_accepted_with_leading_text_or_escaped_newlines(setting: Setting) -> None:
    authority, consensus, _ = setting
    made = create_ca(3650, "consul", "ours", "", [])
    whole, key = made.certificate_pem.decode(), made.key_pem.decode()
    for change in (lambda pem: f"für den Büroraum\r\n{pem}", lambda pem: pem.replace("\n", "\\n")):
        await authority.configure("consul", {"RootCert": change(whole), "PrivateKey": change(key)})
        assert certificate(current(consensus).roots[0].certificate) == certificate(whole)
        await authority.configure("consul", {"PrivateKeyBits": 384})


async def test_a_private_key_with_a_passphrase_is_refused_with_the_remedy(setting: Setting) -> None:
    private = serialization.load_pem_private_key(create_ca(9, "consul", "", "", []).key_pem, None)
    hidden = serialization.BestAvailableEncryption(b"secret")
    locked = private.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, hidden)
    with pytest.raises(CallerError, match=r"error parsing private key: it has a passphrase; .* openssl pkey"):
        await setting[0].configure("consul", {"PrivateKey": locked.decode()})
