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
assert not {{"kstore.testing.faults.controls", "kstore.common.times", "encodings.idna"}} & set(sys.modules)
"""


STAND_IN = """
import sys
from kstore.testing import EphemeralCluster
with EphemeralCluster(1, process=True) as brokers:
    brokers.fill("t", ["v"])
    brokers.assert_topic("t", ["v"])
    brokers.time.pass_retention("t")
    brokers.faults.no_answer().count = 1
    brokers.restore(brokers.snapshot())
assert not {"asyncio", "uvloop", "kstore.server.context", "kstore.log.partition"} & set(sys.modules)
"""


def test_stand_in_does_not_load_the_broker() -> None:
    subprocess.run([sys.executable, "-c", STAND_IN], check=True, timeout=120)


@pytest.mark.parametrize("setup", ["", "gc.disable()", "gc.freeze()"])
def test_start_loads_no_library_and_keeps_the_state_of_the_collector(setup: str) -> None:
    subprocess.run([sys.executable, "-c", PROGRAM.format(setup=setup)], check=True, timeout=120)
