"""JAAS configurations: the value of `sasl.jaas.config`, and the file that KAFKA_OPTS names.

    KafkaServer {
        org.apache.kafka.common.security.plain.PlainLoginModule required
        username="broker" password="secret" user_broker="secret";
    };

An error names the line but never quotes the text, because any word may be a part of a password (JaasConfig.java;
ConfigFile.java and StreamTokenizer.java of the JDK).
"""

import re
import shlex
from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from kstore.common.text_file import EncodingError, decode_text
from kstore.errors import ConfigError

LOGIN_FILE = "java.security.auth.login.config"
PLAIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
SCRAM_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule"
OAUTH_MODULE = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"
MODULES = (PLAIN_MODULE, SCRAM_MODULE, OAUTH_MODULE)
FLAGS = ("required", "requisite", "sufficient", "optional")

TOKEN = re.compile(
    r"""(?P<skipped>\s+|/\*.*?(?:\*/|\Z)|/[^\r\n]*)
    |"(?P<quoted>(?:\\.|[^"\\\r\n])*+)"
    |'(?P<single_quoted>(?:\\.|[^'\\\r\n])*+)'
    |(?P<word>(?:[^\s;={}"'/]|/(?![/*]))++)
    |(?P<sign>[;={}]|.+)""",
    re.S | re.X | re.A,
)
ESCAPE = re.compile(r"\\(?:([0-3][0-7]{2}|[0-7]{1,2})|(.))", re.S)
ESCAPED = dict(zip("abfnrtv", "\a\b\f\n\r\t\v", strict=True))
PROPERTY = re.compile(r"\$\{([^{}]*)\}")


@dataclass(frozen=True)
class LoginModule:
    name: str
    options: dict[str, str] = field(repr=False)


@dataclass(frozen=True)
class Login:
    username: str
    password: str = field(repr=False)


class _Parser:
    def __init__(self, text: str, source: str) -> None:
        self.tokens = deque(token for token in TOKEN.finditer(text) if token.lastgroup != "skipped")
        self._text = text
        self._source = source

    def error(self, expected: str) -> ConfigError:
        line = 1 + self._text.count("\n", 0, self.tokens[0].start() if self.tokens else None)
        return ConfigError(f"{self._source}: line {line}: expected {expected}")

    def accept(self, sign: str) -> bool:
        if self.tokens and self.tokens[0]["sign"] == sign:
            self.tokens.popleft()
            return True
        return False

    def expect(self, sign: str) -> None:
        if not self.accept(sign):
            raise self.error(repr(sign))

    def word(self, expected: str) -> str:
        if not self.tokens or self.tokens[0]["sign"]:
            raise self.error(expected)
        token = self.tokens.popleft()
        return token["word"] or ESCAPE.sub(_unescape, token[0][1:-1])

    def module(self) -> LoginModule:
        module = LoginModule(self.word("a login module"), {})
        expected = f"one of {', '.join(FLAGS)} after the login module"
        if self.word(expected).lower() not in FLAGS:
            raise self.error(expected)
        while not self.accept(";"):
            name = self.word("an option or ';'")
            self.expect("=")
            module.options[name] = self.word("a value in quotes")
        return module


def _unescape(escape: re.Match[str]) -> str:
    return chr(int(escape[1], 8)) if escape[1] else ESCAPED.get(escape[2], escape[2])


def parse_module(text: str, source: str = "sasl.jaas.config") -> LoginModule:
    """Parses a text with exactly one login module. Raises ConfigError."""
    parser = _Parser(text, source)
    module = parser.module()
    if parser.tokens:
        raise parser.error("the end after one login module")
    return module


def parse_sections(text: str, source: str) -> dict[str, list[LoginModule]]:
    """Parses a JAAS file into the login modules of each section. Raises ConfigError."""
    parser = _Parser(text, source)
    sections: dict[str, list[LoginModule]] = {}
    while parser.tokens:
        name = parser.word("the name of a section")
        if name in sections:
            raise parser.error("a section with a new name")
        sections[name] = []
        parser.expect("{")
        while not parser.accept("}"):
            sections[name].append(parser.module())
        parser.expect(";")
    return sections


def system_properties(environment: Mapping[str, str]) -> dict[str, str]:
    """The `-Dname=value` arguments in KAFKA_OPTS. Raises ConfigError."""
    try:
        words = shlex.split(environment.get("KAFKA_OPTS", ""))
    except ValueError as error:
        raise ConfigError(f"KAFKA_OPTS: {error}") from None
    return dict(word[2:].partition("=")[::2] for word in words if word.startswith("-D") and "=" in word)


def read_section(properties: Mapping[str, str], *names: str) -> list[LoginModule] | None:
    """The first of these sections that the JAAS file has. None without one, or without a file. Raises ConfigError."""
    path = properties.get(LOGIN_FILE, "").removeprefix("=").removeprefix("file:")
    if not path:
        return None
    try:
        with open(path, "rb") as file:
            sections = parse_sections(decode_text(file.read()), path)
    except OSError as error:
        raise ConfigError(f"KAFKA_OPTS names the JAAS file {path}: {error.strerror}") from None
    except EncodingError as error:
        raise ConfigError(f"KAFKA_OPTS names the JAAS file {path}: {error}") from None
    modules = next((sections[name] for name in names if name in sections), None)
    for module in modules or ():
        for option, value in module.options.items():
            try:
                module.options[option] = PROPERTY.sub(lambda found: properties[found[1]], value)
            except KeyError:
                raise ConfigError(f"{path}: {option} has a ${{property}} that KAFKA_OPTS does not set") from None
    return modules


def check_modules(modules: Sequence[LoginModule], source: str) -> None:
    """Raises ConfigError for a login that needs Java code or a delegation token."""
    for module in modules:
        if module.name not in MODULES:
            raise ConfigError(
                f"{source}: kstore cannot load the Java class {module.name}; it supports {', '.join(MODULES)}"
            )
        if module.options.get("tokenauth", "").lower() == "true":
            raise ConfigError(f"{source}: kstore has no delegation tokens")


def login_of(modules: Sequence[LoginModule], source: str) -> Login:
    """The user name and password in login modules.

    As in Java, the first name and the first password count, whichever module has them. Raises ConfigError.
    """
    options = {name: value for module in reversed(modules) for name, value in module.options.items()}
    if missing := [name for name in ("username", "password") if not options.get(name)]:
        raise ConfigError(f"{source} has no {' and no '.join(missing)}")
    return Login(options["username"], options["password"])


def plain_passwords(modules: Sequence[LoginModule]) -> dict[str, str]:
    """User name -> password, from the options `user_NAME`."""
    return {
        name.removeprefix("user_"): password
        for module in reversed(modules)
        for name, password in module.options.items()
        if module.name == PLAIN_MODULE and name.startswith("user_")
    }
