"""AES-GCM with one key. A separate module, because its library is slow to import and many clusters do not encrypt."""

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM


class Cipher:
    def __init__(self, key: bytes) -> None:
        self._aes = AESGCM(key)
        self.encrypt = self._aes.encrypt

    def decrypt(self, nonce: bytes, sealed: bytes, associated: bytes | None) -> bytes | None:
        """Decrypts a message. Returns None if it was encrypted with another key or has been modified."""
        try:
            return self._aes.decrypt(nonce, sealed, associated)
        except InvalidTag:
            return None
