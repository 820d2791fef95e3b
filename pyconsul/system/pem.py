"""Certificates and private keys as people bring them, made fit for OpenSSL.

Keys come out of mails, spreadsheets, environment variables and other systems: with other line ends, indented, all on
one line, with ``\\n`` spelt out, or below a description. What is meant is clear, so it is used. Where it is not, the
error names the file and the remedy.
"""

from __future__ import annotations

import os
import re
import ssl
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple

from pyconsul.codec.text import text_of
from pyconsul.errors import ConfigError
from pyconsul.system.oserrors import go_error
from pyconsul.system.text_files import read_data

_BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END \1-----", re.DOTALL)
_CERTIFICATES = ("CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE")
_WIDTH = 64

_SEQUENCE = re.compile(rb"0(?:\x82..|\x81.|[\0-\x7f])(?:0|\x02\x01([\0\1\3]))", re.DOTALL)
"""How files in DER begin. With a number: keys; with 3: PKCS #12."""
_NO_PAIR = ("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED")

WITHOUT_PASSPHRASE = "nobody can type it in when it is needed, so take it off: openssl pkey -in {} -out NEW_FILE"


class Block(NamedTuple):
    """``label``: what stands behind BEGIN."""

    label: str
    text: str

    @property
    def is_certificate(self) -> bool:
        return self.label in _CERTIFICATES

    @property
    def is_key(self) -> bool:
        return self.label.endswith("PRIVATE KEY")

    @property
    def is_locked(self) -> bool:
        """A key that needs a passphrase."""
        return self.is_key and (self.label.startswith("ENCRYPTED") or "ENCRYPTED" in self.text.partition("-----\n")[2])


def blocks(data: bytes) -> list[Block]:
    """What a file holds, in its order and in plain PEM. Text around the blocks is skipped."""
    # Descriptions above the blocks may be in any encoding, so they are cut off first.
    begin = data.find(b"-----BEGIN ")
    if begin >= 0:
        return blocks_in(data[begin:].decode("latin-1"))
    try:
        return blocks_in(text_of(data))
    except ConfigError:
        return []


def blocks_in(text: str) -> list[Block]:
    """The same of a text that came over HTTP."""
    found = _BLOCK.findall(text.encode("ascii", "ignore").decode("ascii"))
    return [Block(label, _plain(label, body)) for label, body in found]


def _plain(label: str, body: str) -> str:
    """A header, as keys with a passphrase may have, stays as it is: nobody can use such a key here."""
    if ":" not in body:
        letters = "".join(re.sub(r"\\[rn]", "", body).split())
        body = "\n".join(["", *(letters[at : at + _WIDTH] for at in range(0, len(letters), _WIDTH)), ""])
    return f"-----BEGIN {label}-----{body}-----END {label}-----\n"


def read_blocks(path: str) -> list[Block]:
    """Raises ConfigError, for a file that cannot be read too."""
    try:
        return blocks(read_data(path))
    except OSError as error:
        raise ConfigError(go_error("open", path, error)) from error


def trust(context: ssl.SSLContext, path: str) -> None:
    """Certificates that these authorities have signed count from now on. A damaged one among others is left out.

    Raises ConfigError if none can be read, and OSError.
    """
    found = 0
    for block in blocks(read_data(path)):
        if block.is_certificate:
            with suppress(ssl.SSLError):
                context.load_verify_locations(cadata=block.text)
                found += 1
    if not found:
        raise ConfigError(f"Couldn't parse PEM in: {path}{_binary('certificate', path)}")


def checking(authority: str = "") -> ssl.SSLContext:
    """For connections to servers of others, whose certificates and names are checked. Reads files: some milliseconds.

    ``authority``: the text of its certificate; empty: those of this system. Raises ConfigError for another text.
    Private authorities often make certificates that the strict check of Python 3.13 refuses (no Authority Key
    Identifier), and that all other programs take.
    """
    named = "".join(block.text for block in blocks_in(authority) if block.is_certificate)
    if authority and not named:
        raise ConfigError("the certificate of the authority cannot be read")  # all of the system's would be too many
    context = ssl.create_default_context(cadata=named or None)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # whoever is named is trusted, an intermediate one too
    return context


def use_certificate(context: ssl.SSLContext, cert_file: str, key_file: str) -> None:
    """New connections show this certificate. Raises ConfigError, with the cause and the remedy."""
    chain, key = read_blocks(cert_file), read_blocks(key_file)
    certificates = [block.text for block in chain if block.is_certificate]
    keys = [block for block in key if block.is_key]
    if not certificates:
        raise ConfigError(_missing("certificate", cert_file, any(block.is_key for block in chain)))
    if not keys:
        raise ConfigError(_missing("key", key_file, any(block.is_certificate for block in key)))
    if keys[0].is_locked:
        remedy = WITHOUT_PASSPHRASE.format(key_file)
        raise ConfigError(f"tls: failed to parse private key: {key_file} has a passphrase; {remedy}")
    errors = []
    for at, own in enumerate(certificates):  # it should be the first
        try:
            use_pem(context, keys[0].text + own + "".join(certificates[:at] + certificates[at + 1 :]))
            return
        except ssl.SSLError as error:
            errors.append(error)
            if error.reason not in _NO_PAIR:
                break
    raise ConfigError(_why(errors[0], cert_file, key_file)) from errors[0]


def _missing(what: str, path: str, is_the_other: bool) -> str:
    """Consul's words, and what is in the file instead."""
    other = "certificate" if what == "key" else "private key"
    found = f"is a {other}: are the two files swapped?" if is_the_other else f"holds no whole {what} in PEM"
    return f"tls: failed to find any PEM data in {what} input: {path} {found}{_binary(what, path)}"


def _binary(what: str, path: str) -> str:
    """What to do with a file in DER or PKCS #12; empty for others."""
    begin = _SEQUENCE.match(read_data(path))
    if begin is None:
        return ""
    tool = "pkcs12 -nodes" if begin[1] == b"\x03" else "pkey" if what == "key" else "x509"
    return f": it is binary, so make PEM of it: openssl {tool} -in {path} -out NEW_FILE"


def _why(error: ssl.SSLError, cert_file: str, key_file: str) -> str:
    if error.reason in _NO_PAIR:
        return f"tls: private key does not match public key: {key_file} belongs to another certificate than {cert_file}"
    reason = (error.reason or "").lower().replace("_", " ")
    return f"tls: failed to parse {cert_file} or {key_file}{reason and f' ({reason})'}: one of them is damaged"


def use_pem(context: ssl.SSLContext, pem: str) -> None:
    """New connections show this certificate, which comes with its key. Raises ssl.SSLError."""
    with _as_file(pem) as path:
        context.load_cert_chain(path, password=lambda: "")  # without it, OpenSSL asks on the terminal


@contextmanager
def _as_file(text: str) -> Iterator[str]:
    """OpenSSL takes certificates from files only. This one never reaches a disk where the system can do without."""
    if sys.platform == "linux":
        from pyconsul.system.descriptors import memory_file

        descriptor = memory_file("certificate")
        try:
            os.write(descriptor, text.encode())
            yield f"/proc/self/fd/{descriptor}"
        finally:
            os.close(descriptor)
    else:
        from tempfile import NamedTemporaryFile  # with what it needs, it takes a while to load

        with NamedTemporaryFile("w") as file:
            file.write(text)
            file.flush()
            yield file.name
