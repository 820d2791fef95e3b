"""Parses and validates the public keys and CA certificates of auth methods.

Validation happens when an auth method is written, because a malformed key or certificate would make all later logins
fail.
"""

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from pyconsul.acl.jwt_config import JwtConfig, invalid_method
from pyconsul.acl.kubernetes import KubernetesConfig
from pyconsul.system.pem import blocks_in

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePublicKey
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
    from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey

    PublicKey = RSAPublicKey | EllipticCurvePublicKey | Ed25519PublicKey

ALGORITHMS = ("EdDSA", *(f"{kind}{bits}" for kind in ("RS", "ES", "PS") for bits in (256, 384, 512)))


def public_key(text: str) -> PublicKey:
    """Parses an RSA, ECDSA or Ed25519 public key.

    The key is taken from the first PEM block, which may be a certificate, or else read in OpenSSH format. Raises
    ValueError if the text has no such key.
    """
    from cryptography import x509  # Imported here because the import is slow.
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
    from cryptography.hazmat.primitives.serialization import load_pem_public_key, load_ssh_public_key

    pem = "".join(block.text for block in blocks_in(text)[:1]).encode()
    forms: tuple[Callable[[], object], ...] = (
        lambda: load_pem_public_key(pem),
        lambda: x509.load_pem_x509_certificate(pem).public_key(),
        lambda: load_ssh_public_key(text.encode("utf-8", "replace")),
    )
    for load in forms:
        try:
            key = load()
        except ValueError, UnsupportedAlgorithm:
            continue
        if isinstance(key, rsa.RSAPublicKey | ec.EllipticCurvePublicKey | ed25519.Ed25519PublicKey):
            return key
    raise ValueError("data does not contain any valid RSA, ECDSA, or ED25519 public keys")


def certificates(text: str) -> str:
    """Returns the certificates in a text, as normalized PEM."""
    return "".join(block.text for block in blocks_in(text) if block.is_certificate)


def check_issuer(config: JwtConfig | KubernetesConfig) -> None:
    """Validates the public keys, CA certificates and signing algorithms in an auth method's configuration.

    Parsing them may be slow. Raises CallerError (500) for the first problem found.
    """
    for problem in _jwt_errors(config) if isinstance(config, JwtConfig) else _kubernetes_errors(config):
        raise invalid_method(problem)


def _jwt_errors(config: JwtConfig) -> Iterator[str]:
    for at, text in enumerate(config.keys):
        try:
            public_key(text)
        except ValueError as error:
            yield f"error parsing public key JWTValidationPubKeys[{at}]: {error}"
    for name, certificate in (("JWKSCACert", config.jwks_ca), ("OIDCDiscoveryCACert", config.discovery_ca)):
        if certificate and not _has_certificate(certificate):
            yield f"error checking {name}: could not parse CA PEM value successfully"
    for algorithm in config.algorithms:
        if algorithm not in ALGORITHMS:
            yield f"Invalid supported algorithm: {algorithm}"


def _kubernetes_errors(config: KubernetesConfig) -> Iterator[str]:
    if not _has_certificate(config.ca):
        yield "error parsing kubernetes ca cert: data does not contain any valid RSA or ECDSA certificates"


def _has_certificate(text: str) -> bool:
    """Returns whether the text contains at least one PEM certificate, and no malformed one."""
    from cryptography import x509

    try:
        return bool(x509.load_pem_x509_certificates(certificates(text).encode()))
    except ValueError:
        return False
