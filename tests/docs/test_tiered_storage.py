"""The examples of docs/broker/tiered-storage.md do what they show."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cli.run import Kstore
from tests.docs.test_readme import ROOT, commands
from tests.fix_kstore import StartKstore
from tests.fix_tiered import TieredBroker, value_of
from tests.judge.java import wait_until

GUIDE = (ROOT / "docs/broker/tiered-storage.md").read_text()


@pytest.mark.extended
def test_example_with_a_directory_does_what_it_shows(start_kstore: StartKstore, tmp_path: Path) -> None:
    given = re.findall(r'--override "?([\w.]+)=([^\s"]+)', GUIDE)
    overrides = {key: text.replace("$PWD", str(tmp_path)) for key, text in given}
    server = start_kstore(tmp_path / "data", overrides=overrides)
    environment = os.environ | {
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "PYTHONPATH": str(ROOT),
        "KSTORE_BOOTSTRAP_SERVER": server.bootstrap,
    }
    (block,) = re.findall(r"(?ms)^```console\n(.*?)^```$", GUIDE)
    for command, shown in commands(block):
        ran = subprocess.run(["bash", "-c", command], env=environment, timeout=120, capture_output=True, text=True)
        assert ran.stdout + ran.stderr == shown, command
    (partition,) = (tmp_path / "data").rglob("orders-0")
    wait_until(lambda: not (partition / f"{0:020}.log").exists(), timeout=60, what="the release of the first segment")


@pytest.mark.extended
@pytest.mark.parametrize("mistake", ["DeleteRecords", "turning off"])
def test_earlier_state_of_the_folder_undoes_a_deletion(
    tiered: TieredBroker, tmp_path: Path, capfd: pytest.CaptureFixture[str], mistake: str
) -> None:
    folder = tiered.create().fill(23).settle().objects[0].parent.parent
    earlier = shutil.copytree(folder, tmp_path / "snapshot")
    if mistake == "DeleteRecords":
        tiered.delete_records(23)
    else:
        tiered.alter(remote_storage_enable="false", remote_log_delete_on_disable="true")
    wait_until(lambda: not tiered.settle().objects, timeout=60, what="the deletion")
    undo = shutil.copytree(earlier, folder.with_stem("undo"))
    page = (ROOT / "docs/failures/remote-storage.md").read_text()
    (words,) = re.findall(r"(?m)^kstore remote restore \S+ (undo .*)", page)
    kstore, broker = Kstore(capfd), f"127.0.0.1:{tiered.settle().broker.port}"
    assert kstore("remote", "restore", tiered.store.address, *words.split(), "-b", broker).status == 0
    shutil.rmtree(undo)
    values = kstore("consume", "orders-recovered", "--exit-at-end", "-b", broker).out.split()
    assert values == [value_of(offset).decode() for offset in range(20)]
