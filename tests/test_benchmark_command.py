"""The command line of the benchmarks, and the commands of `make` that the manual names."""

import re
from pathlib import Path

import pytest

from benchmarks.__main__ import BENCHMARKS, parse_options
from tests.judge.home import REPOSITORY


@pytest.mark.full
@pytest.mark.parametrize("name", BENCHMARKS)
def test_each_benchmark_describes_its_options(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="0"):
        parse_options(name, ["--help"])
    assert f"python -m benchmarks {name}" in capsys.readouterr().out


def test_words_may_have_spaces_or_commas_between_them() -> None:
    options = parse_options("growth", ["--on", "kraft,library", "zookeeper standalone", "--rounds", "2"])
    assert options == {"on": ["kraft", "library", "zookeeper", "standalone"], "rounds": 2}


@pytest.mark.parametrize("arguments", [["--only", "nothing"], ["--short"], ["--checkout", "/missing"]])
def test_unknown_word_option_or_checkout_is_refused(arguments: list[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        parse_options("growth", arguments)


@pytest.mark.parametrize("arguments", [["--on", "burst"], ["--alone", "--against", str(REPOSITORY)]])
def test_option_that_would_have_no_effect_is_refused(arguments: list[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        parse_options("volume", arguments)


def test_pages_name_only_benchmarks_and_targets_that_exist() -> None:
    pages = [*REPOSITORY.glob("*.md"), *REPOSITORY.glob("docs/**/*.md"), *REPOSITORY.glob("benchmarks/**/*.md")]
    text = "".join(map(Path.read_text, pages))
    assert set(re.findall(r"bench NAME=([\w-]+)", text)) <= {*BENCHMARKS, "help"}
    targets = re.findall(r"^([\w-]+):", (REPOSITORY / "Makefile").read_text(), re.MULTILINE)
    assert set(re.findall(r"(?:`|make )(bench-[\w-]+)", text)) <= set(targets)
