"""Passwords in a broker's dynamic configuration. They are encrypted in ZooKeeper, but not in the metadata log.

The image always has the stored form (DynamicBrokerConfig.toPersistentProps and fromPersistentProps).
"""

from collections.abc import Mapping

from kstore.errors import ConfigError
from kstore.server.config.config_keys import find_broker_key
from kstore.server.config.server_config import ServerConfig

SECRET, OLD_SECRET = "password.encoder.secret", "password.encoder.old.secret"


def is_encrypted(name: str, config: ServerConfig) -> bool:
    key = find_broker_key(name)
    return bool(config.zookeeper_connect) and key is not None and key.is_sensitive and key.mode != "ro"


def to_stored(name: str, text: str, config: ServerConfig) -> str:
    """The stored form of a value, which is encrypted for a password in ZooKeeper. Raises ConfigError."""
    if not is_encrypted(name, config):
        return text
    if not config.value(SECRET):
        raise ConfigError(f"{name}: cannot be stored in ZooKeeper, because {SECRET} is not set")
    from kstore.security.password_encoder import DEFAULT_KEY_FACTORY, Encryption, encrypt_password

    encryption = Encryption(
        config.value("password.encoder.keyfactory.algorithm") or DEFAULT_KEY_FACTORY,
        config.value("password.encoder.cipher.algorithm"),
        config.value("password.encoder.key.length"),
        config.value("password.encoder.iterations"),
    )
    return encrypt_password(text, config.value(SECRET), encryption)


def from_stored(stored: Mapping[str, str], config: ServerConfig) -> dict[str, str]:
    """Decrypts the passwords in a stored configuration.

    Raises ConfigError for a password that cannot be decrypted, unless no listener can need it.
    """
    configs = dict(stored)
    for name in stored:
        if is_encrypted(name, config):
            password = _decrypt(configs.pop(name), config.value(SECRET))
            if password is not None:
                configs[name] = password
            elif config.has_secured_listener:
                fact = "is not the one that encrypted it" if config.value(SECRET) else "is not set"
                raise ConfigError(f"{name}: the value in ZooKeeper cannot be decrypted: {SECRET} {fact}")
    return configs


def with_new_secret(stored: Mapping[str, str], config: ServerConfig) -> dict[str, str]:
    """Encrypts the passwords again that have the old secret. Raises ConfigError."""
    configs = dict(stored)
    for name, text in stored.items():
        if is_encrypted(name, config) and (password := _decrypt(text, config.value(OLD_SECRET))) is not None:
            configs[name] = to_stored(name, password, config)
    return configs


def _decrypt(text: str, secret: str | None) -> str | None:
    if not secret:
        return None
    from kstore.security.password_encoder import decrypt_password

    return decrypt_password(text, secret)
