"""A mutant of a Cython module is built apart from the work tree, and only its own processes import it."""

import pytest

from tests.sim.mutants.checks import failing_test
from tests.sim.mutants.mutant import Mutant
from tests.sim.mutants.native import find_definition

SOURCE = """\
cdef class Log:
    cdef inline int append(
        self, int size
    ) except -1:

        return size

    def read(self):
        return 0


cdef const char *append(int size):
    return NULL
"""

COMPLETES_EARLY = Mutant(
    "acks-all/5",
    "a waiting request is completed by any move of the high watermark",
    "server.waiting.purgatory_core:OffsetWatch.on_change",
    "offset >= self.end_offset",
    "True",
    ("tests/server/waiting/test_purgatory.py",),
)


def test_method_and_function_of_the_same_name_are_told_apart() -> None:
    assert SOURCE[find_definition(SOURCE, "Log.append")].strip().endswith("return size")
    assert SOURCE[find_definition(SOURCE, "append")].strip().endswith("return NULL")


def test_missing_function_is_refused() -> None:
    with pytest.raises(LookupError, match="defined 0 times"):
        find_definition(SOURCE, "Log.truncate")


@pytest.mark.slow
def test_native_mutant_fails_its_named_test() -> None:
    with COMPLETES_EARLY.prepared() as start, start(1) as process:
        failed = process.submit(failing_test, COMPLETES_EARLY.named_tests).result()
    assert failed.startswith("tests/server/waiting/test_purgatory.py::")
