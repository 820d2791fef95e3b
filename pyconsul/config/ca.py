"""Parses and validates the configuration of the built-in Connect CA, from ``connect.ca_config`` or the HTTP API."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import msgspec

from pyconsul.codec.duration import SECOND, format_seconds, parse_duration
from pyconsul.errors import CallerError, DecodeError
from pyconsul.model.ca import PROVIDER

DEFAULTS: dict[str, Any] = {"LeafCertTTL": "72h", "IntermediateCertTTL": "8760h", "RootCertTTL": "87600h"}
NAMES = (
    "ClusterID", "PrivateKey", "RootCert", "PrivateKeyType", "PrivateKeyBits", "LeafCertTTL", "IntermediateCertTTL",
    "RootCertTTL", "CSRMaxPerSecond", "CSRMaxConcurrent", "RotationPeriod", "SkipValidate",
)  # fmt: skip
_BY_SPELLING = {name.lower(): name for name in NAMES}
EC_BITS = (224, 256, 384, 521)
RSA_BITS_MIN = 2048
LEAF_SECONDS_MIN, LEAF_SECONDS_MAX = 3600, 365 * 24 * 3600


class CASettings(msgspec.Struct, frozen=True):
    """The Connect CA's certificate lifetimes and signing key.

    The root certificate is rotated when one of the fields in ``identity`` changes.
    """

    leaf_seconds: float
    intermediate_seconds: float
    root_seconds: float
    private_key: str
    root_cert: str
    key_type: str
    key_bits: int

    @property
    def identity(self) -> tuple[str, str, str, int]:
        return self.private_key, self.root_cert, self.key_type, self.key_bits


def normalize_names(config: Mapping[str, Any]) -> dict[str, Any]:
    """Converts keys from their spelling in files (``leaf_cert_ttl``) to that of the API (``LeafCertTTL``)."""
    return {_BY_SPELLING.get(name.replace("_", "").lower(), name): value for name, value in config.items()}


def with_defaults(config: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the CA configuration as it is stored and shown by the API: with default TTLs, without ``ClusterID``."""
    return {name: value for name, value in {**DEFAULTS, **config}.items() if name != "ClusterID"}


def read_settings(config: Mapping[str, Any]) -> CASettings:
    """Parses a CA configuration into typed settings.

    Values may have any type that Consul accepts; other types raise CallerError (500). Ranges are not checked, because a
    stored configuration has to work, whichever version of Consul or pyconsul accepted it.
    """
    config = {**DEFAULTS, **{name: value for name, value in normalize_names(config).items() if value is not None}}
    leaf, intermediate, root = (_duration(config, name) / SECOND for name in DEFAULTS)
    kind = str(config.get("PrivateKeyType") or "ec")
    bits = _number(config.get("PrivateKeyBits") or 0, "PrivateKeyBits must be a number")
    private_key, root_cert = str(config.get("PrivateKey") or ""), str(config.get("RootCert") or "")
    return CASettings(
        leaf, intermediate, root, private_key, root_cert, kind, bits or (RSA_BITS_MIN if kind == "rsa" else 256)
    )


def check_config(provider: str, config: Mapping[str, Any]) -> None:
    """Validates a new configuration. Raises CallerError (500)."""
    if provider != PROVIDER:
        raise CallerError(f'unknown CA provider "{provider}": only the built-in "{PROVIDER}" is there', 500)
    found = read_settings(config)
    leaf, intermediate, root = found.leaf_seconds, found.intermediate_seconds, found.root_seconds
    both = f"root cert ttl: {format_seconds(root)}, intermediate cert ttl: {format_seconds(intermediate)}"
    for broken, why in (
        (leaf < LEAF_SECONDS_MIN, f"leaf cert TTL must be greater or equal than {format_seconds(LEAF_SECONDS_MIN)}"),
        (leaf > LEAF_SECONDS_MAX, f"leaf cert TTL must be less than {format_seconds(LEAF_SECONDS_MAX)}"),
        (
            intermediate < 3 * leaf,
            f"Intermediate Cert TTL must be greater or equal than 3 * LeafCertTTL (>={format_seconds(3 * leaf)}).",
        ),
        (
            root < intermediate,
            f"Root Cert TTL is set and is not greater than intermediate cert ttl. {both}",
        ),
        (found.key_type == "ec" and found.key_bits not in EC_BITS, f"EC key length must be one of {EC_BITS} bits"),
        (
            found.key_type == "rsa" and found.key_bits < RSA_BITS_MIN,
            f"RSA key length must be at least {RSA_BITS_MIN} bits",
        ),
        (found.key_type not in ("ec", "rsa"), "private key type must be either 'ec' or 'rsa'"),
        (found.root_cert and not found.private_key, "RootCert needs its PrivateKey"),
    ):
        if broken:
            raise CallerError(why, 500)


def _duration(config: Mapping[str, Any], name: str) -> int:
    """Reads the setting ``name``, a duration string or a number, as nanoseconds."""
    value = config[name]
    if not isinstance(value, str):
        return _number(value, f"{name} must be a duration, such as 72h")
    try:
        return parse_duration(value)
    except DecodeError as error:
        raise CallerError(f"{name}: {error}", 500) from error


def _number(value: Any, message: str) -> int:
    """Converts a value to an integer, or raises CallerError (500) with ``message``.

    Floats are accepted, because a number that came from JSON is a float in Consul's RPCs and snapshots.
    """
    with suppress(TypeError, ValueError, OverflowError):
        if not isinstance(value, bool):
            return int(value)
    raise CallerError(message, 500)
