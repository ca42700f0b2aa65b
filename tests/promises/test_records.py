"""The records contain only what the user docs show, and each intended break has its entry in the changelog."""

import pytest

from tests.judge.home import REPOSITORY
from tests.promises.documented import documented_api, shown, shows_metric
from tests.promises.records import BREAKS, RELEASE, Break, remove_broken

REFERENCE = """
### Log

- `Log.open(path)`
- `append(value)`

### ManualClock

- `ManualClock(now=0)`

These members are described under [Clock](#clock): `now_ms`.
"""


def test_each_intended_break_has_its_entry_in_the_changelog() -> None:
    since_release = (REPOSITORY / "CHANGELOG.md").read_text().partition(f"\n## {RELEASE}.")[0]
    text = " ".join(since_release.split())
    assert [each for each in BREAKS if not each.changelog or each.changelog not in text] == []


def test_break_removes_only_its_own_promise() -> None:
    records = {"flags": ["-a", "-b"], "Log": {"open": [], "read": []}}
    breaks = [Break(["flags", "-a"], "entry"), Break(["Log", "read"], "entry")]
    assert remove_broken(records, breaks) == {"flags": ["-b"], "Log": {"open": []}}
    with pytest.raises(ValueError, match="is not recorded"):
        remove_broken(records, breaks)


def test_part_of_a_longer_name_is_not_shown() -> None:
    names = ["--from", "--from-file", "-f", "retention.ms", "log.retention", "log.retention.ms"]
    assert shown(names, "Pass `--from-file`, or set log.retention.ms.") == ["--from-file", "log.retention.ms"]


def test_abbreviated_metric_is_shown() -> None:
    text = "`kafka_partitioncount`, `..._leadercount`, `kafka_time_seconds`"
    names = ["kafka_leadercount", "kafka_time_seconds_bucket", "kafka_other"]
    assert [shows_metric(name, text) for name in names] == [True, True, False]


def test_member_is_recorded_only_if_the_section_of_its_class_shows_it() -> None:
    members = dict.fromkeys(["()", "open", "append", "now_ms", "stamp"])
    found = documented_api(dict.fromkeys(["Log", "ManualClock", "Hidden"], members), REFERENCE, REFERENCE)
    assert {name: list(each) for name, each in found.items()} == {
        "Log": ["open", "append"],
        "ManualClock": ["()", "now_ms"],
    }
