"""Estimates the time that the next turn of a connection will take, from its last turns and the APIs of its requests."""

cdef struct TurnCost:
    # The time that the last turn and its responses have taken.
    long long spent_ns
    # The estimate before that turn.
    long long earlier_ns
    # The API of the last request, or -1, and whether the request before had the same.
    int last_api_key
    bint is_steady
    # A bit for each API of the requests so far, and whether the last request has set a new one.
    unsigned long long used_apis
    bint has_new_api


cdef inline TurnCost unknown_cost() noexcept:
    return TurnCost(spent_ns=0, earlier_ns=0, last_api_key=-1, is_steady=False, used_apis=0, has_new_api=True)


cdef inline long long estimate_ns(const TurnCost *cost) noexcept:
    """The cost of the last turn, smoothed.

    With the same API it at most doubles, because the thread may have been off its core. With another API it at most
    halves, because the client may return to the expensive one.
    """
    if cost.is_steady:
        return min(cost.spent_ns, 2 * cost.earlier_ns)
    return max(cost.spent_ns, cost.earlier_ns // 2)


cdef inline void note_new_turn(TurnCost *cost) noexcept:
    """Keeps the estimate, before the first request of a turn replaces the values that it comes from."""
    cost.earlier_ns = estimate_ns(cost)


cdef inline void note_request(TurnCost *cost, int api_key) noexcept:
    cdef unsigned long long api_bit = 1ULL << (api_key & 63)
    cost.is_steady = api_key == cost.last_api_key
    cost.has_new_api = not cost.used_apis & api_bit
    cost.used_apis |= api_bit
    cost.last_api_key = api_key
