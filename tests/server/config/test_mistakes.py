"""A setting that is probably a mistake causes a warning, or an error if records depend on it."""

from pathlib import Path

import pytest

from kstore.cli.main import main as kstore
from kstore.errors import ConfigError
from kstore.server.config.server_config import ServerConfig
from kstore.server.main import main
from tests.fix_broker import Broker

AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
SCRAM = ("listeners=SASL_PLAINTEXT://localhost:9092", "sasl.enabled.mechanisms=SCRAM-SHA-512")
CERTIFICATES = ("listeners=SSL://localhost:9092",)


def write(directory: Path, *lines: str, encoding: str = "utf-8") -> str:
    file = directory / "server.properties"
    listeners = (
        () if any(line.startswith("listeners=") for line in lines) else ("listeners=PLAINTEXT://localhost:9092",)
    )
    data = () if any(line.startswith("log.dirs=") for line in lines) else ("log.dirs=data",)
    file.write_text("\n".join((*lines, *listeners, *data)) + "\n", encoding=encoding)
    return str(file)


def warnings(directory: Path, *lines: str, encoding: str = "utf-8") -> list[str]:
    config = ServerConfig.from_file(write(directory, *lines, encoding=encoding))
    return [each.replace(f"{directory}/server.properties", "line") for each in config.warnings]


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("log.dirs=data  # the big disk", "a comment needs a line of its own"),
        ("log.dirs=données", "is UTF-8, but was read as Latin-1"),
        ('log.dirs="/data"', "includes its quotes"),
        ("log.dirs='/a', '/b'", "includes its quotes"),
        ("log.dirs=\\u201c/data\\u201d", "includes its quotes"),
        ("log.dirs=~/data", "without expanding a home directory or variables"),
        ("log.dirs=/a, $HOME/data", "without expanding a home directory or variables"),
        ("log.dirs=/data/${env:DISK}", "without expanding a home directory or variables"),
        ("log.dirs=/a;/b", "only commas separate directories"),
        ("log.dirs=/a /b", "only commas separate directories"),
        ("log.dirs=data\\topics", "has an invisible character"),
        ("log.dirs=data\\\nnum.partitions=3", "seems to include the next line"),
    ],
)
def test_mistake_in_a_directory_is_an_error(tmp_path: Path, line: str, said: str) -> None:
    with pytest.raises(ConfigError, match=f"properties:1: log.dirs: .*{said}"):
        warnings(tmp_path, line)


def test_error_says_that_the_misspelt_directory_has_data(tmp_path: Path) -> None:
    (tmp_path / "data # big").mkdir()
    (tmp_path / "data # big/meta.properties").touch()
    with pytest.raises(ConfigError, match="contains a broker's data"):
        warnings(tmp_path, f"log.dirs={tmp_path}/data # big")


@pytest.mark.parametrize(
    "lines",
    [
        ("log.retention.hours=-1", "log.retention.ms=1000"),
        ("log.retention.minutes=5", "log.retention.hours=-1"),
        ("log.retention.hours=-1", "log.retention.hours=168"),
        ("log.retention.bytes=-1", "log.retention.bytes=1000"),
    ],
)
def test_overruled_wish_to_keep_all_records_is_an_error(tmp_path: Path, lines: tuple[str, str]) -> None:
    with pytest.raises(ConfigError, match="'-1' has no effect"):
        warnings(tmp_path, *lines)


@pytest.mark.parametrize(
    ("lines", "encoding"),
    [
        (["log.dirs=/a#1, /my disk/b~"], "utf-8"),
        (["log.dirs=données"], "latin-1"),
        (["log.dirs=données"], "utf-8-sig"),
        (["log.dirs=donn\\u00e9es", "# 큰 디스크"], "utf-8"),
        (["log.retention.hours=-1", "log.retention.ms=-1"], "utf-8"),
        (["num.partitions=3", "num.partitions = 3"], "utf-8"),
        (["log.retention.hours=168", "log.retention.ms=1000"], "utf-8"),
        ([*SCRAM, 'listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=A required password="a #b";'], "utf-8"),
        ([*SCRAM, AUTHORIZER, "super.users=User:admin; User:a=b;User:ANONYMOUS"], "utf-8"),
        ([*CERTIFICATES, AUTHORIZER, "super.users=User:CN=a\\\\, b,1.2.840.113549.1.9.1=#16,O=c d"], "utf-8"),
        ([*CERTIFICATES, AUTHORIZER, "super.users=User:cn=a", "ssl.principal.mapping.rules=RULE:(.*)/$1/L"], "utf-8"),
    ],
)
def test_correct_file_has_no_warning(tmp_path: Path, lines: list[str], encoding: str) -> None:
    assert warnings(tmp_path, *lines, encoding=encoding) == []


def test_key_that_another_line_replaces_is_named_with_both_lines(tmp_path: Path) -> None:
    # The second byte of the character in the comment is a line end in Unicode, but not in this file.
    assert warnings(tmp_path, "# Å b", "log.retention.hours=720", "log.retention.hours=24") == [
        "line:2: log.retention.hours: has no effect, because line:3 sets it again"
    ]
    assert warnings(tmp_path, "log.retention.ms=1000", "log.retention.hours=24") == [
        "line:2: log.retention.hours: has no effect, because log.retention.ms is set too"
    ]
    assert ServerConfig.from_file(write(tmp_path, "num.partitions=2"), ["num.partitions=3"]).warnings == []


@pytest.mark.parametrize(
    ("listeners", "users", "said"),
    [
        (SCRAM, "User:a,User:b", "only semicolons separate super users"),
        (SCRAM, "User:a,b", "only semicolons separate super users"),
        (SCRAM, "User:a User:b", "only semicolons separate super users"),
        (CERTIFICATES, "User:CN=a,User:CN=b", "only semicolons separate super users"),
        (SCRAM, "user:a", "every principal begins with User:"),
        (SCRAM, "Group:admins", "every principal begins with User:"),
        (SCRAM, "User:", "the name is empty"),
        (SCRAM, "User: a", "spaces, quotes and invisible characters"),
        (SCRAM, 'User:"a"', "spaces, quotes and invisible characters"),
        (SCRAM, "User:*", "a wildcard only in ACLs"),
        (SCRAM, "User:j\\u00fcrgen", "only ASCII names"),
        (CERTIFICATES, "User:CN=a, OU=b", "a subject is written like"),
        (CERTIFICATES, "User:/O=b/CN=a", "a subject is written like"),
        (CERTIFICATES, "User:EMAILADDRESS=a@b.cd,CN=a", "a subject is written like"),
        ((), "User:admin", "every client is User:ANONYMOUS"),
    ],
)
def test_super_user_that_no_client_can_be(tmp_path: Path, listeners: tuple[str, ...], users: str, said: str) -> None:
    (warning,) = warnings(tmp_path, *listeners, AUTHORIZER, f"super.users={users}")
    assert warning.startswith("super.users: ")
    assert said in warning


def test_check_prints_values_and_warnings_without_secrets(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    lines = ("ssl.key.password=gehéim # old", "rsm.config.token='gehe'", "super.users=User:a", "broker.rack=a\\tb")
    main(["--check", write(tmp_path, *CERTIFICATES, AUTHORIZER, *lines)])
    output, errors = capsys.readouterr()
    assert [line for line in output.splitlines() if not line.startswith("#")] == [
        AUTHORIZER,
        "broker.rack='a\\tb'",
        "listeners=SSL://localhost:9092",
        "log.dirs=data",
        "rsm.config.token=(hidden)",
        "ssl.key.password=(hidden)",
        "super.users=User:a",
    ]
    assert "ssl.key.password: the value is UTF-8" in errors
    assert "ssl.key.password: the value includes the text after #" in errors
    assert "geh" not in errors


def test_commands_warn_about_names_and_client_files(
    broker: Broker, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    address = f"127.0.0.1:{broker.port}"
    assert kstore(["users", "add", "jürgen", "--password", "secret", "-b", address]) == 0
    assert "no client can log in as 'jürgen': SCRAM supports only ASCII names" in capsys.readouterr().err
    kstore(["acls", "add", "--user", "alice,bob", "--operation", "Read", "--cluster", "-b", address])
    assert "'User:alice,bob' probably matches no client" in capsys.readouterr().err
    assert kstore(["users", "list", "-b", address, "--config", write(tmp_path, "ssl.key.password=gehéim")]) == 0
    assert "ssl.key.password: the value is UTF-8" in capsys.readouterr().err


@pytest.mark.parametrize("first", ["log.dirs=data", "num.partitions=3"])
@pytest.mark.parametrize("second", ["ssl.keystore.password=hunter2", 'sasl.jaas.config = A required token="hunter2";'])
def test_secret_behind_a_backslash_is_not_printed(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], first: str, second: str
) -> None:
    main(["--check", write(tmp_path, first + "\\", second)])
    printed = "".join(capsys.readouterr())
    assert "the next line" in printed
    assert "hunter2" not in printed
