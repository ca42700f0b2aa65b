"""Finds the open transactions of a log directory in its files, for an export that has no address of the broker."""

from collections.abc import Iterator, Sequence
from contextlib import suppress

from kstore.cli.terminal.places import Key
from kstore.cli.terminal.transaction_wait import Hidden, OpenTransaction
from kstore.cli.values.internal_topics import decode_transaction
from kstore.embedded.readonly.log import ReadonlyLog
from kstore.embedded.readonly.source import ReadonlySource
from kstore.errors import KstoreError
from kstore.log.dirs.contents import partitions_in
from kstore.model import TRANSACTIONS_TOPIC


def describe_stored(root: str, logs: Sequence[ReadonlyLog], hidden: Hidden) -> dict[Key, OpenTransaction]:
    """The name and the timeout are known only if the directory also has the state of the transaction's coordinator."""
    producers = {}
    for log in logs:
        if (key := (log.topic, log.partition)) in hidden:
            end_offset = hidden[key].stop  # The transaction may begin before the hidden offsets.
            stable_end = log._source.committed_finder()(end_offset - 1, end_offset).end_offset
            first = next(log.read_batches(max(log.start_offset, stable_end)), None)
            if first is not None and first.is_transactional:
                producers[key] = first.producer_id
    wanted = set(producers.values())
    known = {each.producer_id: each for each in _states_in(root) if each.producer_id in wanted}
    return {key: known.get(id, OpenTransaction(producer_id=id)) for key, id in producers.items()}


def _states_in(root: str) -> Iterator[OpenTransaction]:
    """The latest state of a transactional id comes last."""
    for partition in partitions_in(root):
        if partition.topic == TRANSACTIONS_TOPIC:
            with suppress(KstoreError, OSError):
                for record in ReadonlyLog(ReadonlySource(root, partition)).read():
                    fields = decode_transaction(record).fields
                    if (state := fields["value"]) is not None:
                        name = fields["key"]["transactional_id"]
                        yield OpenTransaction(name, state["producer_id"], state["transaction_timeout_ms"])
