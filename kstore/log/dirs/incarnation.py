"""The proof that a broker's data is complete: it has every record that it had when its last process ended.

The *incarnation* is an id that continues over clean shutdowns, and over crashes of the process, because its writes are
in the page cache. A new one starts

- after a crash of the machine, and with a copy of a directory,
- if `log.dirs` has other directories than before, or an emptied one,
- after a disk has failed,
- if a log is missing, or has lost records.

A crash of the machine loses nothing if the broker has flushed every record that it acknowledged. But a restored
snapshot looks the same, so the broker then claims complete data only subject to a comparison with another replica.

ZooKeeper gets the incarnation (rule last-replica-standing), and KRaft controllers get the epoch of its last
registration (KIP-966). The epoch in `.kafka_cleanshutdown` counts even in a copy, because the controllers notice an old
one. A start removes no proof before it has registered, unless it repairs a log: it then removes the proof first. So a
start may fail at any step (rule complete-data).

Each log directory has `.kstore_incarnation`, which Kafka ignores:

    version=1
    incarnation=...      a UUID, formatted as a topic id
    boot.id=...          boot of the machine in which the directory was last used
    directories=...      number of directories in log.dirs
    lock.id=...          the lock of that process; a copy of the directory has another one
    broker.epoch=...     of the last registration
    closed=true          no record was written since a clean shutdown; it replaces `.kafka_cleanshutdown` in a start
    registration=...     the id that the process sent to KRaft controllers
    pending=true         the response to that registration is not stored yet
    flushes=true         the process acknowledges no record before it is on the disk
    uncompared=true      under KRaft, some logs have not been compared with another replica since a crash or a loss
    stores.starts=true   the process stores a log's start before it unlinks segments (rule start-before-unlink)
"""

import logging
import os
import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from kstore.log.dirs.lineage import continue_lineage
from kstore.log.dirs.log_dirs import end_incarnation
from kstore.log.dirs.meta_properties import parse_properties
from kstore.log.dirs.stamp import NO_STAMP, begin_stamps, registration_id
from kstore.log.file_table import CLEAN_SHUTDOWN_FILE, INCARNATION_FILE, META_PROPERTIES, STAMP_FILE
from kstore.log.storage.checkpoint_file import read_file, replace_file
from kstore.log.storage.log_dir import TRANSIENT_ERRNOS, LogDir
from kstore.log.storage.lost_pages import has_failed
from kstore.model import random_uuid, uuid_from_text, uuid_to_text

log = logging.getLogger(__name__)

VERSION = "1"
NO_EPOCH = -1


class Proof(NamedTuple):
    """The content of one directory's file. The default proves nothing."""

    incarnation: str = ""
    directories: int = 0
    broker_epoch: int = NO_EPOCH
    is_closed: bool = False
    registration: str = ""
    is_pending: bool = False
    flushes: bool = False
    # True if the proof holds only once the logs have been compared with those of another replica.
    is_uncompared: bool = False


class Claim(NamedTuple):
    """The values for a registration. `previous_epoch` is NO_EPOCH if records may be lost."""

    incarnation: str
    previous_epoch: int
    registration: str


class Incarnation:
    """The judgement of one start: `keep`, load the logs, `judge`, register, `confirm`.

    A directory that fails in one of these steps goes offline. `lock_ids` are those of the directories, by path.
    `flushes` is true for a broker that acknowledges no record before it is on the disk.
    """

    def __init__(
        self, log_dirs: Sequence[LogDir], boot_id: str, lock_ids: Mapping[str, str], *, flushes: bool = False
    ) -> None:
        self._flushes = flushes
        self._log_dirs = log_dirs
        self._boot_id = boot_id
        self._lock_ids = lock_ids
        self._proofs: dict[LogDir, Proof] = {}
        self._confirmed = Proof()

    def keep(self, known_stamp: int = NO_STAMP) -> None:
        """Reads the proofs, and stores those of a clean shutdown, because loading removes Kafka's file.

        Raises ConfigError if the directories are older than the stamp that the cluster knows.
        """
        for log_dir in self._log_dirs:
            try:
                is_formatted = log_dir.failure is None and os.path.exists(f"{log_dir.path}/{META_PROPERTIES}")
                # `rm -r *` leaves the files whose names begin with a dot.
                proof = self._proofs[log_dir] = self._keep(log_dir) if is_formatted else Proof()
                log_dir.may_have_lost_pages = proof == Proof() or (proof.is_uncompared and not proof.is_closed)
            except OSError as error:
                self._proofs[log_dir] = Proof()
                log_dir.fail("reading its incarnation", error)
        self.stamp = begin_stamps(self._log_dirs, known_stamp)
        # The ids after a loss. They are the same for each attempt to register.
        self._fresh = Claim(uuid_to_text(random_uuid()), NO_EPOCH, registration_id(self.stamp))
        self._registration = registration_id(self.stamp)

    def _keep(self, log_dir: LogDir) -> Proof:
        if has_failed(log_dir.path):  # The last process may have exited before it could end the incarnation.
            log_dir.remove_incarnation()
        marker = read_file(os.path.join(log_dir.path, CLEAN_SHUTDOWN_FILE))
        proof = self._read(log_dir, has_marker=marker is not None)
        if marker is not None:
            # The epoch of the marker counts, because Kafka may have used the directory since.
            epoch = re.search(rb'"brokerEpoch": ?(\d{1,18})', marker)
            proof = proof._replace(
                broker_epoch=int(epoch[1]) if epoch else NO_EPOCH, is_closed=True, registration="", is_pending=False
            )
            self._write(log_dir, proof)
        return proof

    @property
    def was_closed(self) -> bool:
        return all(each.is_closed for each in self._proofs.values())

    @property
    def is_uncompared(self) -> bool:
        """True if the machine has crashed, so that the logs may be older than they seem."""
        return any(each.is_uncompared for each in self._proofs.values())

    def judge(self, *, has_loss: bool, has_unflushed_topic: bool = False) -> Claim:
        """Returns what this broker may claim. To be called after loading.

        `has_loss` is true if the metadata shows that this broker has lost records, and `has_unflushed_topic` if the
        settings of a topic turn its flushes off.
        """
        if has_loss or any(each.failure is not None or each.has_lost_batches for each in self._log_dirs):
            return self._fresh
        if self.is_uncompared and has_unflushed_topic:
            return self._fresh
        proofs = list(self._proofs.values())
        # Directories that disagree were not used together.
        incarnations = {each.incarnation if each.directories == len(proofs) else "" for each in proofs}
        incarnation = (len(incarnations) == 1 and incarnations.pop()) or self._fresh.incarnation
        if self.is_uncompared:
            incarnation = continue_lineage(incarnation, self._fresh.incarnation)
        pending = next((each for each in proofs if each.is_pending), None)
        if pending is not None and all(each.registration == pending.registration for each in proofs):
            # The controllers may have that registration. They respond with its epoch if they get its id again.
            return Claim(incarnation, pending.broker_epoch, pending.registration)
        epochs = {each.broker_epoch for each in proofs}
        if len(epochs) > 1 or NO_EPOCH in epochs:
            return self._fresh._replace(incarnation=incarnation)
        return Claim(incarnation, epochs.pop(), self._registration)

    def announce(self, claim: Claim) -> None:
        """Stores the id of a registration with KRaft controllers before it is sent, if it claims complete data."""
        if claim.previous_epoch != NO_EPOCH:
            for log_dir, proof in self._proofs.items():
                sent = proof._replace(broker_epoch=claim.previous_epoch, registration=claim.registration)
                self._write(log_dir, sent._replace(is_pending=True))

    def confirm(self, claim: Claim, broker_epoch: int, *, is_uncompared: bool = False) -> None:
        """Stores a registration that has succeeded. To be called before the first record is written.

        With `is_uncompared`, later starts also have to compare their logs, until `confirm_comparison` is called.
        """
        if claim.incarnation == self._fresh.incarnation and claim.previous_epoch == NO_EPOCH:
            log.info(
                "new incarnation %s: the cluster does not count on these logs being complete. That is normal at the"
                " first start in a cluster. Otherwise the machine crashed, a disk failed, or the directories changed",
                claim.incarnation,
            )
        elif self.is_uncompared:
            log.info("the machine has restarted, so each log is compared with another replica's before it leads")
        proof = Proof(claim.incarnation, len(self._log_dirs), broker_epoch, registration=claim.registration)
        self._confirmed = proof._replace(flushes=self._flushes)
        for log_dir in self._log_dirs:
            log_dir.has_stored_starts = not log_dir.space.was_refused  # Loading has stored them.
            self._write(log_dir, self._confirmed._replace(is_uncompared=is_uncompared))

    def confirm_comparison(self) -> None:
        """Stores that no log awaits its comparison any more, unless a failure has ended the incarnation."""
        had_lost_batches = [each.has_lost_batches for each in self._log_dirs]
        if not all(os.path.exists(f"{each.path}/{INCARNATION_FILE}") for each in self._log_dirs):
            return
        for log_dir in self._log_dirs:
            self._write(log_dir, self._confirmed)
        # Another thread may have found a failure during the writes.
        has_failed_dir = any(each.failure is not None for each in self._log_dirs)
        if has_failed_dir or had_lost_batches != [each.has_lost_batches for each in self._log_dirs]:
            end_incarnation(self._log_dirs)

    def _read(self, log_dir: LogDir, *, has_marker: bool) -> Proof:
        """Raises OSError."""
        path = os.path.join(log_dir.path, INCARNATION_FILE)
        # One loss removes the file, and must not hide another. Each release that writes stamps also stores starts.
        log_dir.has_stored_starts = os.path.exists(os.path.join(log_dir.path, STAMP_FILE))
        content = read_file(path)
        if content is None:
            return Proof()
        found = parse_properties(content.decode("latin-1"))
        try:
            proof = _parse(found)
        except ValueError as error:
            log.warning("%s: invalid incarnation: %s", path, error)
            return Proof()
        log_dir.has_stored_starts = found.get("stores.starts") == "true"
        if found.get("boot.id") != self._boot_id:
            proof = proof._replace(registration="", is_pending=False)
            if has_marker or proof.is_closed:
                return proof
            # The lock id says nothing here, because a reboot may change the numbers of devices.
            return proof._replace(is_uncompared=True) if proof.flushes else Proof()
        # Earlier versions wrote no lock id, and no epoch.
        return proof if found.get("lock.id") in (None, self._lock_ids.get(log_dir.path)) else Proof()

    def _write(self, log_dir: LogDir, proof: Proof) -> None:
        values = {
            "version": VERSION,
            "incarnation": proof.incarnation,
            "boot.id": self._boot_id,
            "directories": proof.directories,
            "lock.id": self._lock_ids.get(log_dir.path, ""),
            "broker.epoch": proof.broker_epoch,
            "closed": str(proof.is_closed).lower(),
            "registration": proof.registration,
            "pending": str(proof.is_pending).lower(),
            "flushes": str(proof.flushes).lower(),
            "uncompared": str(proof.is_uncompared).lower(),
            "stores.starts": str(log_dir.has_stored_starts).lower(),
        }
        if log_dir.failure is None:
            _replace(log_dir, "".join(f"{key}={value}\n" for key, value in values.items()).encode())


def _parse(found: Mapping[str, str]) -> Proof:
    """Raises ValueError."""
    if found.get("version") != VERSION:
        raise ValueError(f"unknown version {found.get('version')}")
    incarnation, registration = found.get("incarnation", ""), found.get("registration", "")
    for text in filter(None, (incarnation, registration)):
        uuid_from_text(text)
    return Proof(
        incarnation,
        int(found.get("directories", 0)),
        int(found.get("broker.epoch", NO_EPOCH)),
        found.get("closed") == "true",
        registration,
        bool(registration) and found.get("pending") == "true",
        found.get("flushes") == "true",
        found.get("uncompared") == "true",
    )


def _replace(log_dir: LogDir, content: bytes) -> None:
    path = os.path.join(log_dir.path, INCARNATION_FILE)
    try:
        if read_file(path) == content:
            return
        try:
            with log_dir.space.loan():
                replace_file(path, content)
        except OSError as error:
            if error.errno not in TRANSIENT_ERRNOS:
                raise
            # Go on without the file, because a broker must start on a full disk, so that retention can free space. The
            # next start then has a new incarnation.
            log.warning("%s: failed to write the incarnation: %s", log_dir.path, error)
            log_dir.remove_incarnation()
    except OSError as error:
        log_dir.fail("writing its incarnation", error)
