"""The library in a process that gevent has monkey-patched."""

import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.full

EMBEDDED = Path(__file__).parents[1]
MODELS = ["test_log_model.py", "queues/test_model.py", "reading/test_remembered_records.py", "reading/test_put.py"]
TABLE = """
import gevent, kstore
from kstore.log.storage import cached_file

cached_file.STEP_NS = 0  # Files are kept open at once.
with kstore.Log.open(sys.argv[1], shared=True) as log:
    log.append("value", key="key")
    table = (kstore.Log.open(sys.argv[1], readonly=True) if sys.argv[2] == "readonly" else log).table()
    readers = [gevent.spawn(lambda: [table.latest("key") for _ in range(500)]) for _ in range(5)]
    gevent.joinall(readers, raise_error=True)
"""


def run_patched(code, *arguments):
    patch = "from gevent import monkey; monkey.patch_all(); import sys\n"
    subprocess.run([sys.executable, "-c", patch + code, *arguments], check=True)


@pytest.mark.parametrize("kind", ["shared", "readonly"])
def test_greenlets_share_a_table(tmp_path, kind):
    run_patched(TABLE, tmp_path / "log", kind)


@pytest.mark.extended
def test_models_hold(tmp_path):
    options = ["-q", "-m", "not slow and not extended", "-k", "model and not broker", f"--basetemp={tmp_path}"]
    run_patched("import pytest; sys.exit(pytest.main())", *options, *(EMBEDDED / name for name in MODELS))
