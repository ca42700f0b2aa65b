"""The stubs of the messages are those of today's tables."""

from tests.setup.message_stubs import MESSAGES, stubs


def test_stubs_are_current():
    found = {path: path.read_text() for path in MESSAGES.glob("*.pyi")}
    assert found == stubs(), "run `make stubs`"
