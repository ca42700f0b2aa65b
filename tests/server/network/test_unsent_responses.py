"""The limit on the memory of all responses that clients have not read."""

from itertools import count

from kstore.server.network.unsent_responses import MIN_LIMIT_BYTES, UnsentResponses

MIB = 1 << 20


class FakeConnection:
    def __init__(self, unsent: UnsentResponses, size: int) -> None:
        self.unsent = unsent
        self.reason: str | None = None
        unsent.on_change(self, size)

    def close(self, reason: str) -> None:
        self.reason = reason
        self.unsent.on_change(self, 0)


def test_the_oldest_large_backlogs_are_closed() -> None:
    unsent = UnsentResponses(-1, count().__next__)
    small = FakeConnection(unsent, 10_000)
    large = [FakeConnection(unsent, 10 * MIB) for _ in range(9)]
    assert [each.reason is not None for each in (small, *large)] == [False, True, True] + [False] * 7
    assert f"has not read {10 * MIB} bytes of responses" in large[0].reason
    assert unsent.size == 70 * MIB + 10_000


def test_one_response_may_have_any_size() -> None:
    unsent = UnsentResponses(-1, count().__next__)
    connections = [FakeConnection(unsent, size) for size in (3 * MIN_LIMIT_BYTES, MIB)]
    assert [each.reason for each in connections] == [None, None]


def test_limit_grows_with_the_memory_for_requests() -> None:
    assert UnsentResponses(1000 * MIB, count().__next__).limit == 500 * MIB
