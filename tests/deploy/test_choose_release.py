"""The bundle and the Python that the playbooks choose for a machine."""

import sys

import pytest

from deploy.ansible.roles.kstore.files import describe_python
from deploy.ansible.roles.kstore.filter_plugins.choose_release import SYSTEM_PYTHON, choose_release

OLD, OLD_FOR_314 = "kstore-0.9.0-cp311-x86_64", "kstore-0.9.0-cp314-x86_64"
NEW, NEW_FOR_315, NEW_FOR_ARM = "kstore-1.0-cp314-x86_64", "kstore-1.0-cp315-x86_64", "kstore-1.0-cp314-aarch64"
GIVEN = {"path": "/opt/python/bin/python3", "tag": "cp314"}
EMPTY = {"architecture": "x86_64", "system_tag": "cp311", "release": "", "releases": [], "releases_with_python": []}
RUNS_NEW = EMPTY | {"release": NEW, "releases": [NEW], "releases_with_python": [NEW]}


def test_machine_gets_the_python_of_the_bundle_for_its_architecture() -> None:
    bundles = [OLD, NEW, NEW_FOR_ARM]
    assert choose_release(EMPTY, "1.0", bundles, bundles[1:], {}) == {"name": NEW, "bundle": NEW, "python": ""}
    assert choose_release(EMPTY | {"architecture": "aarch64"}, "1.0", bundles, bundles[1:], {})["name"] == NEW_FOR_ARM


def test_only_a_new_release_gets_the_latest_python() -> None:
    bundles = [NEW, NEW_FOR_315]
    assert choose_release(EMPTY, "1.0", bundles, bundles, {})["name"] == NEW_FOR_315
    assert choose_release(RUNS_NEW, "1.0", bundles, bundles, {})["name"] == NEW


def test_installed_release_needs_no_bundle() -> None:
    assert choose_release(RUNS_NEW, "1.0", [], [], {})["name"] == NEW


def test_each_given_python_has_its_own_release() -> None:
    first = choose_release(RUNS_NEW, "1.0", [NEW], [NEW], GIVEN)
    second = choose_release(RUNS_NEW, "1.0", [NEW], [NEW], GIVEN | {"path": "/usr/local/bin/python3.14"})
    assert (first["bundle"], first["python"]) == (NEW, GIVEN["path"])
    assert len({first["name"], second["name"], NEW}) == 3


def test_given_python_is_never_replaced_by_another() -> None:
    assert choose_release(RUNS_NEW | {"system_tag": "cp314"}, "1.0", [NEW], [NEW], GIVEN | {"tag": "cp315"}) == {}


def test_bundle_without_python_needs_a_matching_one() -> None:
    assert choose_release(EMPTY, "1.0", [NEW], [], {}) == {}
    assert choose_release(EMPTY, "1.0", [NEW], [], GIVEN)["python"] == GIVEN["path"]
    assert choose_release(EMPTY | {"system_tag": "cp314"}, "1.0", [NEW], [], {})["python"] == SYSTEM_PYTHON


@pytest.mark.parametrize(("bundles", "given"), [([OLD, OLD_FOR_314, NEW], {}), ([OLD, NEW], GIVEN)])
def test_cluster_of_0_9_keeps_the_python_of_debian(bundles: list[str], given: dict[str, str]) -> None:
    assert choose_release(EMPTY, "0.9.0", bundles, [NEW], given) == {
        "name": OLD,
        "bundle": OLD,
        "python": SYSTEM_PYTHON,
    }


@pytest.mark.parametrize(
    ("path", "fault"),
    [
        ("/opt/python/bin/python3", ""),
        ("/home/admin/python/bin/python3", "is installed below /home/, which the service cannot read"),
    ],
)
def test_service_must_be_able_to_read_the_given_python(monkeypatch: pytest.MonkeyPatch, path: str, fault: str) -> None:
    monkeypatch.setattr(sys, "executable", path)
    assert describe_python.find_fault() == fault
