"""The commands that errors name for keys and certificates in other forms are run as printed."""

import re
import shlex
import shutil
import ssl
import subprocess
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
    pkcs12,
)
from cryptography.x509 import load_pem_x509_certificate

from pyconsul.errors import ConfigError
from pyconsul.system.pem import use_certificate
from pyconsul_cli.certificates import create_ca


@pytest.mark.linux  # the openssl of macOS is LibreSSL, which reads its options differently
@pytest.mark.skipif(not shutil.which("openssl"), reason="openssl is not on this machine")
@pytest.mark.parametrize("form", ["passphrase", "DER key", "DER certificate", "PKCS #12"])
def test_the_openssl_command_in_the_error_converts_a_key_or_certificate_to_usable_pem(
    form: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    pair = create_ca(1, "consul", "", "", [])
    key, certificate = load_pem_private_key(pair.key_pem, None), load_pem_x509_certificate(pair.certificate_pem)
    odd = {
        "passphrase": key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"secret")),
        "DER key": key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption()),
        "DER certificate": certificate.public_bytes(Encoding.DER),
        "PKCS #12": pkcs12.serialize_key_and_certificates(None, key, certificate, None, NoEncryption()),
    }[form]
    for name, content in (("odd file", odd), ("cert", pair.certificate_pem), ("key", pair.key_pem)):
        Path(name).write_bytes(content)

    def use(file: str) -> None:
        files = (file, "key") if form == "DER certificate" else ("cert", file)
        use_certificate(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), *files)

    with pytest.raises(ConfigError) as refusal:
        use("odd file")
    [line] = re.findall(r"openssl .*NEW_FILE", str(refusal.value))
    subprocess.run([*shlex.split(line), f"-passin=pass:{'secret' * (form == 'passphrase')}"], check=True)
    use("NEW_FILE")
    assert form == "DER certificate" or Path("NEW_FILE").stat().st_mode & 0o077 == 0
