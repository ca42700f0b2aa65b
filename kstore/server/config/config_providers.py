"""Configuration values from environment variables and files: `${env:DATA_DIR}`, `${file:/run/secrets/kafka:password}`.

`config.providers` names the providers, `config.providers.NAME.class` is the class of each, and
`config.providers.NAME.param.*` limits the variables or paths that it may read. kstore has the three providers of Apache
Kafka (KIP-297, KIP-421, KIP-887; ConfigTransformer.java, AbstractConfig.java). A value that is not found stops the
start. Kafka would use the text of the reference as the value.
"""

import os
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path

from kstore.common.text_file import EncodingError, decode_text
from kstore.errors import ConfigError
from kstore.server.config.properties_file import Property, read_properties

PREFIX = "config.providers."
CLASSES = "org.apache.kafka.common.config.provider."
REFERENCE = re.compile(r"\$\{([^}]*?):(?:([^}]*?):)?([^}]*?)\}")

# Gives the value for a path ("" where none is written) and a key. Raises ConfigError.
type Provider = Callable[[str, str], str]


def resolved(properties: Sequence[Property], environment: Mapping[str, str]) -> list[Property]:
    """Replaces the `${...}` references in `properties`. Raises ConfigError with a line for each unresolved one."""
    static = {entry.key: entry.value.strip() for entry in properties}
    names = [name.strip() for name in static.get("config.providers", "").split(",") if name.strip()]
    found, faults = [], []
    for entry in properties:
        try:
            if not entry.key.startswith(PREFIX):
                value = REFERENCE.sub(lambda match: _value(match, names, static, environment), entry.value)
                entry = entry._replace(value=value)
        except ConfigError as error:
            faults.append(f"{entry.origin}: {entry.key}: {error}")
        found.append(entry)
    if faults:
        raise ConfigError("\n".join(faults))
    return found


def _value(
    match: re.Match[str], names: Iterable[str], static: Mapping[str, str], environment: Mapping[str, str]
) -> str:
    """The value of one `${provider:path:key}` reference. Raises ConfigError."""
    name, path, key = match[1], match[2] or "", match[3]
    if name not in names:
        return match[0]  # Kafka also leaves a reference to an unknown provider unchanged
    try:
        return _provider(name, static, environment)(path, key)
    except ConfigError as error:
        raise ConfigError(f"{match[0]}: {error}") from None


def _provider(name: str, static: Mapping[str, str], environment: Mapping[str, str]) -> Provider:
    """The lookup function of the provider `name`. Raises ConfigError."""
    kind = static.get(f"{PREFIX}{name}.class", "")
    match kind.removeprefix(CLASSES):
        case "EnvVarConfigProvider":
            pattern = static.get(f"{PREFIX}{name}.param.allowlist.pattern", ".*")
            return lambda path, key: _from_environment(path, key, pattern, environment)
        case "FileConfigProvider":
            allowed = _allowed_paths(name, static)
            return lambda path, key: _from_file(_checked(path, allowed), key)
        case "DirectoryConfigProvider":
            allowed = _allowed_paths(name, static)
            return lambda path, key: _from_directory(_checked(path, allowed), key)
    known = "EnvVarConfigProvider, FileConfigProvider and DirectoryConfigProvider"
    raise ConfigError(f"{PREFIX}{name}.class is {kind or 'not set'}; kstore supports Kafka's {known}")


def _allowed_paths(name: str, static: Mapping[str, str]) -> list[str]:
    return [path for path in static.get(f"{PREFIX}{name}.param.allowed.paths", "").split(",") if path]


def _checked(path: str, allowed: Sequence[str]) -> Path:
    """Normalizes a path. Raises ConfigError if it is empty or outside of allowed.paths."""
    if not path:
        raise ConfigError("the path between the provider and the key is missing")
    normal = Path(os.path.normpath(path))
    if allowed and not any(normal.is_relative_to(os.path.normpath(each)) for each in allowed):
        raise ConfigError(f"{normal} is not in allowed.paths, {','.join(allowed)}")
    return normal


def _from_environment(path: str, key: str, pattern: str, environment: Mapping[str, str]) -> str:
    if path:
        raise ConfigError("an environment variable has no path")
    try:
        is_allowed = re.fullmatch(pattern, key)
    except re.error as error:
        raise ConfigError(f"allowlist.pattern {pattern!r}: {error}") from None
    if not is_allowed:
        raise ConfigError(f"{key} is not in allowlist.pattern, {pattern}")
    if key not in environment:
        raise ConfigError(f"the environment has no variable {key}")
    return environment[key]


def _from_file(path: Path, key: str) -> str:
    values = {entry.key: entry.value for entry in read_properties(str(path), "utf-8")}
    if key not in values:
        raise ConfigError(f"{path} has no key {key}")
    return values[key]


def _from_directory(path: Path, key: str) -> str:
    if "/" in key:
        raise ConfigError(f"{key} is not the name of a file")
    file = path / key
    try:
        return decode_text(file.read_bytes())
    except OSError as error:
        raise ConfigError(f"{file}: cannot be read: {error.strerror}") from None
    except EncodingError as error:
        raise ConfigError(f"{file}: {error}") from None
