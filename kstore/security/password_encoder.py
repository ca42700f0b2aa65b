"""Encrypts the passwords of a broker's dynamic configuration for ZooKeeper (KIP-226; EncryptingPasswordEncoder.java).

The text is `name:value,...` with all parameters except the secret. Bytes are in Base64.
"""

import hashlib
import os
from base64 import b64decode, b64encode
from typing import NamedTuple

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.padding import PKCS7

from kstore.errors import ConfigError

CBC, GCM = "AES/CBC/PKCS5Padding", "AES/GCM/NoPadding"
DIGESTS = {f"PBKDF2WithHmacSHA{bits}": f"sha{bits}" for bits in (1, 224, 256, 384, 512)}
DEFAULT_KEY_FACTORY = "PBKDF2WithHmacSHA512"
IV_BYTES = {CBC: 16, GCM: 12}
SALT_BYTES = 256
BLOCK_BITS = 128


class Encryption(NamedTuple):
    key_factory: str = DEFAULT_KEY_FACTORY
    cipher: str = CBC
    key_bits: int = 128
    iterations: int = 4096

    def derive_key(self, secret: str, salt: bytes) -> bytes:
        """Derives the encryption key from the secret with PBKDF2. Raises ConfigError."""
        if self.key_factory not in DIGESTS or self.cipher not in IV_BYTES or self.key_bits not in (128, 192, 256):
            raise ConfigError(
                f"kstore supports {CBC} and {GCM} with PBKDF2 keys of 128, 192 or 256 bits, not {self.cipher} with"
                f" {self.key_factory} and {self.key_bits} bits"
            )
        digest = DIGESTS[self.key_factory]
        return hashlib.pbkdf2_hmac(digest, secret.encode(), salt, self.iterations, self.key_bits // 8)


def encrypt_password(password: str, secret: str, encryption: Encryption) -> str:
    """Encrypts a password into the text that ZooKeeper stores. Raises ConfigError."""
    salt = os.urandom(SALT_BYTES)
    key = encryption.derive_key(secret, salt)
    iv = os.urandom(IV_BYTES[encryption.cipher])
    fields = {
        "keyFactoryAlgorithm": encryption.key_factory,
        "cipherAlgorithm": encryption.cipher,
        "keyLength": encryption.key_bits,
        "iterations": encryption.iterations,
        "salt": b64encode(salt).decode(),
        "initializationVector": b64encode(iv).decode(),
        "encryptedPassword": b64encode(_encrypt(encryption.cipher, key, iv, password.encode())).decode(),
        "passwordLength": _java_length(password),
    }
    if encryption.cipher == GCM:
        fields["authenticationTagLength"] = BLOCK_BITS
    return ",".join(f"{name}:{value}" for name, value in fields.items())


def decrypt_password(text: str, secret: str) -> str | None:
    """Decrypts a stored password.

    None if the secret is wrong or the text is damaged. Raises ConfigError for an unsupported algorithm.
    """
    fields = dict(field.strip().partition(":")[::2] for field in text.split(","))
    try:
        cipher = fields["cipherAlgorithm"]
        encryption = Encryption(
            fields["keyFactoryAlgorithm"], cipher, int(fields["keyLength"]), int(fields["iterations"])
        )
        key = encryption.derive_key(secret, b64decode(fields["salt"]))
        iv, encrypted = b64decode(fields["initializationVector"]), b64decode(fields["encryptedPassword"])
        password = _decrypt(cipher, key, iv, encrypted).decode()
        return password if _java_length(password) == int(fields["passwordLength"]) else None
    except KeyError, ValueError, OverflowError, InvalidTag:
        return None


def _encrypt(cipher: str, key: bytes, iv: bytes, data: bytes) -> bytes:
    if cipher == GCM:
        return AESGCM(key).encrypt(iv, data, None)
    padder, encryptor = PKCS7(BLOCK_BITS).padder(), Cipher(algorithms.AES(key), modes.CBC(iv)).encryptor()
    return encryptor.update(padder.update(data) + padder.finalize()) + encryptor.finalize()


def _decrypt(cipher: str, key: bytes, iv: bytes, data: bytes) -> bytes:
    if cipher == GCM:
        return AESGCM(key).decrypt(iv, data, None)
    unpadder, decryptor = PKCS7(BLOCK_BITS).unpadder(), Cipher(algorithms.AES(key), modes.CBC(iv)).decryptor()
    return unpadder.update(decryptor.update(data) + decryptor.finalize()) + unpadder.finalize()


def _java_length(text: str) -> int:
    return len(text.encode("utf-16-be")) // 2
