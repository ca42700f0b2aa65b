from contextlib import ExitStack

import pytest

import kstore
from tests.embedded.logs import NOW, open_log


@pytest.fixture(params=["single", "shared", "store"])
def opened(request):
    """Opens the log of a directory in each of the three ways. `log.close_all()` closes it before the test ends."""

    def open_it(path, **options):
        closing = stack.enter_context(ExitStack())
        if request.param == "store":
            store = closing.enter_context(
                kstore.LogStore.open(path, background=False, durable=False, clock=kstore.ManualClock(NOW))
            )
            store.create("log", exist_ok=True, **options)
            log = store.log("log")
        else:
            log = closing.enter_context(open_log(path, shared=request.param == "shared", **options))
        log.close_all = closing.close
        return log

    with ExitStack() as stack:
        yield open_it
