"""The start of a fixture loads only what a test with clients needs, and leaves the garbage collector as it was."""

import subprocess
import sys

import pytest

PROGRAM = """
import gc, sys
{setup}
before = gc.isenabled(), gc.get_freeze_count() > 0
from kstore.testing import EphemeralBroker
EphemeralBroker().close()
assert (gc.isenabled(), gc.get_freeze_count() > 0) == before
assert not {{"kstore.embedded.log", "kstore.embedded.store", "kstore.testing.records"}} & set(sys.modules)
assert not {{"kstore.testing.faults.controls", "kstore.times", "encodings.idna"}} & set(sys.modules)
"""


@pytest.mark.parametrize("setup", ["", "gc.disable()", "gc.freeze()"])
def test_start_loads_no_library_and_keeps_the_state_of_the_collector(setup: str) -> None:
    subprocess.run([sys.executable, "-c", PROGRAM.format(setup=setup)], check=True, timeout=120)
