"""Chooses the packs that an audit reads, so that damage in the store is found while the source can still replace it."""

from bisect import bisect_right

from kstore.operations.backups.points.layout import Current, State

# The audits read all packs in this time. More would cost as much for downloads as the storage does.
ROUND_MS = 30 * 86_400_000
LEAST_BYTES = 16 << 20


def packs_to_read(state: State, current: Current, now_ms: int) -> list[str]:
    """Those after the last audited one, and then those from the beginning."""
    names = sorted(state.packs)
    first = bisect_right(names, current.audited_pack)
    part = min(max(now_ms - current.audited_ms, 0), ROUND_MS / 30) / ROUND_MS if current.audited_ms else 0
    budget, chosen = max(LEAST_BYTES, part * sum(each.size for each in state.packs.values())), []
    for name in (*names[first:], *names[:first]):
        # Each request costs as much as many bytes do.
        budget -= max(state.packs[name].size, LEAST_BYTES // 256)
        chosen.append(name)
        if budget <= 0:
            break
    return chosen
