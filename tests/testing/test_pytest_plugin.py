import pytest

from tests.testing.helpers import run_pytest

SUITE = """
import os, sys
import pytest

def test_nothing_is_imported():
    loaded = {name for name in sys.modules if name.startswith(("kstore", "uvloop", "kazoo"))}
    assert loaded == {"kstore", "kstore.common", "kstore.common.late_imports", "kstore.testing"} | {
        "kstore.testing.child", "kstore.testing.pytest_plugin"
    }
    with pytest.raises(ChildProcessError):
        os.waitpid(-1, os.WNOHANG)

def test_fault_never_happens(kstore_broker):
    kstore_broker.fill("t", ["a"])
    kstore_broker.advertise("localhost", 1)
    kstore_broker.faults.error("NOT_LEADER_OR_FOLLOWER", api="Produce")
    kstore_broker.faults.stop_broker()

def test_next_test_is_clean(kstore_broker, kstore_session_broker):
    from confluent_kafka import Producer
    assert kstore_broker is kstore_session_broker
    assert "kstore.server.app" not in sys.modules
    found = Producer({"bootstrap.servers": kstore_broker.bootstrap_servers}).list_topics(timeout=60)
    assert (found.topics, f"127.0.0.1:{found.brokers[1].port}") == ({}, kstore_broker.bootstrap_servers)
    assert type(sys.modules["kstore.testing.topics"].__loader__).__name__ == "SourceFileLoader"

def test_fault_of_the_session_broker(kstore_session_broker):
    kstore_session_broker.faults.delay(1)

def test_fault_of_a_fixture_by_name(request):
    request.getfixturevalue("new_kstore_broker")().faults.no_answer(api="Fetch")

def test_own_failure_is_the_only_one(kstore_cluster):
    kstore_cluster.faults.disconnect(api="Heartbeat")
    assert 1 == 2

@pytest.mark.kstore(config={"num.partitions": 2}, size=5)
class TestMarkers:
    @pytest.mark.kstore(size=2)
    def test_closest_wins(self, kstore_broker, kstore_cluster, kstore_session_broker):
        kstore_broker.fill("t", [])
        assert kstore_broker is not kstore_session_broker
        assert (kstore_broker.topics, list(kstore_cluster.brokers)) == ({"t": 2}, [1, 2])

@pytest.mark.kstore(process=False)
def test_broker_in_this_process(kstore_broker):
    assert "kstore.server.app" in sys.modules
"""


@pytest.mark.extended
def test_fixtures_work_without_a_conftest(tmp_path):
    output = run_pytest(tmp_path, SUITE)
    assert output.splitlines()[-1].startswith("4 failed, 4 passed in"), output
    assert "error('NOT_LEADER_OR_FOLLOWER', api='Produce') happened 0 times" in output
    assert "no_answer(api='Fetch') happened 0 times" in output
    assert "disconnect(api='Heartbeat') happened" not in output


@pytest.mark.extended
def test_each_xdist_worker_has_a_broker(tmp_path):
    source = "def test_address(kstore_broker):\n    open(kstore_broker.bootstrap_servers, 'x').close()\n"
    output = run_pytest(tmp_path, source, "-n2", "--dist=each")
    assert len(list(tmp_path.glob("127.0.0.1:*"))) == 2, output


@pytest.mark.extended
def test_modules_are_imported_before_a_fake_file_system(tmp_path):
    source = (
        "import pytest, sys\n"
        "sys.modules['pyfakefs'] = pytest\n"
        "@pytest.fixture\n"
        "def fs(): return set(sys.modules)\n"
        "def test_use(fs, kstore_broker):\n"
        "    kstore_broker.fill('t', ['a'])\n"
        "    kstore_broker.assert_topic('t', ['a'])\n"
        "    kstore_broker.restore(kstore_broker.snapshot())\n"
        "    assert [name for name in sys.modules.keys() - fs if name.startswith('kstore')] == []\n"
    )
    output = run_pytest(tmp_path, source)
    assert output.splitlines()[-1].startswith("1 passed in"), output


RESTORING_SUITE = """
import ctypes, logging, signal, sys
from unittest import mock
import pytest

libc = ctypes.CDLL(None)
libc.signal.argtypes, libc.signal.restype = (ctypes.c_int, ctypes.c_void_p), ctypes.c_void_p
HANDLER = ctypes.cast(libc.abs, ctypes.c_void_p).value
for number in (signal.SIGURG, signal.SIGWINCH):
    libc.signal(number, HANDLER)

@pytest.fixture
def stub():
    with mock.patch.dict(sys.modules, payments=mock.Mock()):
        yield

def use(broker):
    broker.fill("t", ["a"])
    broker.assert_topic("t", ["a"])
    broker.restore(broker.snapshot())

def test_first_use_by_name(stub, request):
    use(request.getfixturevalue("kstore_broker"))

def test_without_kstore(caplog):
    caplog.set_level("INFO")

@pytest.mark.kstore(process=False)
def test_first_use_in_this_process(stub, kstore_broker):
    use(kstore_broker)

@pytest.mark.parametrize("process", [True, False])
def test_later_use(new_kstore_broker, process):
    use(new_kstore_broker(process=process))

def test_asyncio_still_works():
    import asyncio
    with pytest.raises(TimeoutError):
        asyncio.run(asyncio.wait_for(asyncio.Event().wait(), 0.001))

def test_handlers_of_c_code_are_left(request):
    assert libc.signal(signal.SIGURG, None) == HANDLER
    def check():
        assert libc.signal(signal.SIGWINCH, None) == HANDLER
    request.addfinalizer(check)
"""


@pytest.mark.extended
def test_fixtures_leave_later_tests_their_modules_and_signal_handlers(tmp_path):
    output = run_pytest(tmp_path, RESTORING_SUITE)
    assert output.splitlines()[-1].startswith("7 passed in"), output
