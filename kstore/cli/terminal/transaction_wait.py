"""The wait of a command for the transactions that were open at its start, and that hide the records behind them."""

import time
from collections.abc import Callable, Mapping
from typing import NamedTuple

from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import count_text, warn
from kstore.cli.terminal.places import Key

POLL_S = 0.2
# Most transactions end within this time, and are not worth a message.
QUIET_S = 1.0
# The default of transaction.timeout.ms applies if the transaction's own value cannot be read.
USUAL_TIMEOUT_MS = 60_000
# A coordinator looks for expired transactions every 10 s (transaction.abort.timed.out.transaction.cleanup.interval.ms).
ABORT_DELAY_S = 15
ADVICE = "`kstore transactions list` and `kstore transactions hanging` show the open transactions"

# The offsets of each partition from its oldest open transaction up to the end that the command needs.
type Hidden = Mapping[Key, range]


class OpenTransaction(NamedTuple):
    """None is unknown."""

    transactional_id: str | None = None
    producer_id: int | None = None
    timeout_ms: int | None = None

    def hiding_text(self, key: Key, offsets: range) -> str:
        name = "" if self.producer_id is None else f" of producer {self.producer_id}"
        name = f" {self.transactional_id!r}" if self.transactional_id else name
        amount = count_text(len(offsets), "offset")
        return f"{key[0]}-{key[1]}: the open transaction{name} hides {amount} from {offsets.start} on"


class TransactionWait:
    """Create it at the start of the command. `describe` finds the transactions, and may leave out unknown ones."""

    def __init__(self, describe: Callable[[Hidden], Mapping[Key, OpenTransaction]]) -> None:
        self._describe = describe
        self._began_s = time.monotonic()
        # By partition and first offset.
        self._known: dict[tuple[Key, int], OpenTransaction] = {}
        self._found_s: dict[tuple[Key, int], float] = {}

    def until_ended(self, find_hidden: Callable[[], Hidden]) -> None:
        """Returns when `find_hidden` has only empty ranges left. Raises CommandError."""
        while hidden := {key: offsets for key, offsets in find_hidden().items() if offsets}:
            self.check(hidden)
            time.sleep(POLL_S)

    def check(self, hidden: Hidden) -> None:
        """Call it repeatedly while waiting. It names each transaction once, and raises CommandError after its timeout.

        A timeout counts from the first call that has the transaction, so that it does not depend on the broker's clock.
        """
        now_s = time.monotonic()
        for key, offsets in hidden.items():
            self._found_s.setdefault((key, offsets.start), now_s)
        if now_s - self._began_s < QUIET_S:
            return
        new = {key: offsets for key, offsets in hidden.items() if (key, offsets.start) not in self._known}
        found = self._describe(new) if new else {}
        for key, offsets in sorted(hidden.items()):
            is_named = key not in new or found.get(key, OpenTransaction()) in self._known.values()
            transaction = self._known.setdefault((key, offsets.start), found.get(key, OpenTransaction()))
            limit_s = (transaction.timeout_ms or USUAL_TIMEOUT_MS) / 1000 + ABORT_DELAY_S
            text, waited_s = transaction.hiding_text(key, offsets), now_s - self._found_s[key, offsets.start]
            if not is_named:
                warn(f"{text}; waiting up to {max(0, limit_s - waited_s):.0f} s for its end")
            # A transaction that has just been found gets one more look, because it may have ended in the meantime.
            if waited_s > limit_s and key not in new:
                raise CommandError(f"records are missing: {text}, and has not ended within {limit_s:.0f} s; {ADVICE}")
