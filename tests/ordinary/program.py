"""A user's program in a process of its own, so that it can be killed between two calls."""

import logging
import multiprocessing
import re
import traceback
from contextlib import suppress
from itertools import islice
from typing import NamedTuple

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

import kstore
from kstore.embedded.options import topic_configs
from kstore.server.backends.standalone import backend

KINDS = ("single", "shared", "store", "broker")
TOPIC, QUEUE, CURSOR = "log", "mailer", "audit"
TIMEOUT_S = 120


class Content(NamedTuple):
    start_offset: int
    end_offset: int
    # offset -> (key, value)
    records: dict


def content_of(log):
    """Background work may delete records during the read."""
    while True:
        start_offset = log.start_offset
        try:
            records = {record.offset: (record.key, record.value) for record in log.read(start_offset)}
        except kstore.OffsetOutOfRangeError:
            assert log.start_offset > start_offset
        if log.start_offset == start_offset:
            return Content(start_offset, log.end_offset, records)


class Warnings(logging.Handler):
    def __init__(self):
        super().__init__(logging.WARNING)
        self._lines = []

    def emit(self, record):
        self._lines.append(self.format(record))

    def take(self):
        lines, self._lines = self._lines, []
        return lines


class Calls:
    """The calls that run in the program's process."""

    def open(self, kind, path, settings, now_ms):
        self.clock = kstore.ManualClock(now_ms)
        common = {"clock": self.clock, "background": settings.background}
        if kind in ("single", "shared"):
            self.owner = self.log = kstore.Log.open(
                path,
                shared=kind == "shared",
                compression=settings.compression,
                delete_finished=[QUEUE, CURSOR] if settings.deletes_finished else None,
                **common,
                **settings.options,
            )
        else:
            is_store = kind == "store"
            self.owner = kstore.LogStore.open(path, **common) if is_store else kstore.Broker(path, clock=self.clock)
            if TOPIC not in self.owner.topics:
                self.owner.create(TOPIC, **settings.options)
            self.configure(settings)
        self.log.queue(QUEUE).close()
        self.log.cursor(CURSOR)

    def configure(self, settings):
        if isinstance(self.owner, kstore.LogStore):
            self.owner.configure(TOPIC, **settings.options)
        else:
            entries = [
                ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
                for key, value in topic_configs(settings.options).items()
            ]
            admin = AdminClient({"bootstrap.servers": self.owner.bootstrap_servers, "log_level": 0})
            topic = ConfigResource("topic", TOPIC, incremental_configs=entries)
            admin.incremental_alter_configs([topic])[topic].result()
        self.log = self.owner.log(TOPIC, compression=settings.compression)

    def close(self):
        self.owner.close()

    def on_log(self, method, *arguments):
        return getattr(self.log, method)(*arguments)

    def content(self):
        return content_of(self.log)

    def append(self, batches):
        return [self.log.extend([kstore.Message(value, key=key) for key, value in batch]) for batch in batches]

    def pass_time(self, milliseconds):
        self.clock.advance(milliseconds=milliseconds)
        self.owner.tend()

    def finish(self, reader, position, count):
        """Returns the offsets that the reader has finished. It passes deleted records as the manual says."""
        offsets = []
        while True:
            try:
                for offset in islice(self._finish_each(reader), count - len(offsets)):
                    offsets.append(offset)
                    position = offset + 1
                return offsets
            except (kstore.QueueError, kstore.CursorError) as error:
                if "has missed tombstones" in str(error):
                    (cursor := self.log.cursor(CURSOR)).reset(cursor.offset)
                    continue
                if self.log.start_offset <= position:
                    raise
                position = self.log.start_offset
                self._skip_deleted(reader)

    def _finish_each(self, reader):
        if reader == CURSOR:
            for record in (cursor := self.log.cursor(CURSOR)):
                cursor.commit()
                yield record.offset
            return
        with self.log.queue(QUEUE) as queue:
            for job in queue:
                job.accept()
                yield job.offset

    def _skip_deleted(self, reader):
        if reader == CURSOR:
            self.log.cursor(CURSOR).reset()
            return
        with self.log.queue(QUEUE) as queue:
            queue.skip_deleted()

    def truncate(self, offset, positions):
        """Also resets the readers, which the manual asks for. None if the offset has just been deleted."""
        try:
            end_offset = self.log.truncate_to(offset)
        except kstore.OffsetOutOfRangeError as error:
            if named := re.search(r"to (\d+) to remove it", str(error)):
                return self.truncate(int(named[1]), positions)
            assert offset < self.log.start_offset
            return None
        with self.log.queue(QUEUE) as queue:
            for name, reader in ((QUEUE, queue), (CURSOR, self.log.cursor(CURSOR))):
                with suppress(kstore.QueueError, kstore.CursorError):
                    assert reader.offset >= 0
                try:
                    reader.reset(min(positions[name], end_offset))
                except kstore.OffsetOutOfRangeError:
                    reader.reset()
        return end_offset


def serve(pipe, new_calls):
    backend.CUT_CHECK_MS = 10  # A backup follows each step, and would wait a second for the broker.
    calls, warnings = new_calls(), Warnings()
    logging.root.addHandler(warnings)
    while True:
        name, arguments, keywords = pipe.recv()
        try:
            pipe.send((getattr(calls, name)(*arguments, **keywords), warnings.take()))
        except Exception:
            pipe.send((None, [*warnings.take(), traceback.format_exc()]))


class Program:
    """`on_warnings` gets the warnings and the exception of each call."""

    def __init__(self, on_warnings, new_calls=Calls):
        context = multiprocessing.get_context("forkserver")
        context.set_forkserver_preload([__name__, "pytest", "kstore.embedded.broker", "kstore.embedded.store"])
        self._on_warnings = on_warnings
        self._pipe, theirs = context.Pipe()
        self._process = context.Process(target=serve, args=(theirs, new_calls), daemon=True)
        with theirs:
            self._process.start()

    def call(self, name, *arguments, **keywords):
        self._pipe.send((name, arguments, keywords))
        assert self._pipe.poll(TIMEOUT_S), f"{name} hangs"
        result, warnings = self._pipe.recv()
        self._on_warnings(warnings)
        return result

    def kill(self):
        self._process.kill()
        self._process.join()
        self._process.close()
        self._pipe.close()
