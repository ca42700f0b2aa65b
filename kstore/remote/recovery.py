"""The manifests and settings that the subcommands of `kstore remote` write."""

from collections.abc import Iterable, Iterator, Mapping
from functools import reduce

from kstore.log.config import LogConfig
from kstore.log.partition.leader_epoch import EpochEntry
from kstore.remote.claims import Fit, fitted
from kstore.remote.expiry import Limits, total_limits
from kstore.remote.manifest import Manifest
from kstore.remote.names import RESTORED
from kstore.remote.objects import BatchId, epochs_between
from kstore.remote.rows import Row, Rows

# The leader epochs of a restored partition begin again.
RESTORED_EPOCHS = (EpochEntry(0, 0),)


def longest_retention(configs: Iterable[Mapping[str, str]]) -> dict[str, str]:
    """The limits that delete no record which one of these settings keeps. An unknown limit counts as none."""
    return reduce(Limits.at_least, map(Limits.of_settings, list(configs) or [{}])).as_settings()


def longer_retention(config: LogConfig, manifests: Iterable[Manifest]) -> Iterator[tuple[str, str, str]]:
    """The key, the topic's value and that of its archives, for each limit by which restored settings keep less."""
    own = total_limits(config).as_settings()
    longest = longest_retention([own, *(each.config for each in manifests)])
    return ((key, own[key], value) for key, value in longest.items() if value != own[key])


def restored_row(row: Row) -> Row:
    return row._replace(claim=RESTORED) if row.has_object else row


def restored(source: Manifest, topic: str, partition_count: int) -> Manifest:
    """It has no producers, because the new cluster may reuse their ids."""
    return Manifest(
        topic,
        partition_count,
        source.config,
        claim=RESTORED,
        start_offset=source.start_offset,
        end_offset=source.end_offset,
        last_batch=source.last_batch._replace(epoch=0),
        epochs=epochs_between(RESTORED_EPOCHS, source.start_offset, source.end_offset),
        rows=Rows(map(restored_row, source.rows)),
        time_hints=source.time_hints,
    )


def adopted(manifest: Manifest, fit: Fit, *, local_start: int, leader_epoch: int) -> Manifest:
    """Its claim stops the original broker. It has no producers, because the backup will issue their ids again."""
    continued = fitted(manifest, fit, local_start)
    return continued._replace(claim=manifest.claim + 1, leader_epoch=leader_epoch, producers=b"")


def given_up(empty: Manifest, local_start: int) -> Manifest:
    """Opens a manifest without rows in place of a lost archive. It allows no further deletion."""
    opened = empty._replace(is_closed=False, start_offset=local_start, end_offset=local_start, last_batch=BatchId())
    return opened.with_given_up_head(empty.start_offset)


def with_reset_epoch(manifest: Manifest) -> Manifest:
    """Lets each leader claim the archive whose epoch is not below that of the last record."""
    epoch = max(0, manifest.last_batch.epoch, *(each.epoch for each in manifest.epochs))
    return manifest._replace(leader_epoch=epoch) if epoch < manifest.leader_epoch else manifest
