"""The three owners of logs that grow old: a single log, a store, and a broker on its own."""

import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import kstore
from kstore.log.dirs.manager import LogManager
from kstore.protocol.messages.delete_records import DeleteRecordsRequest
from tests.fix_broker import Client
from tests.judge.java import wait_until


class Owner:
    """A store. `topics` has the options of each topic, and `map_bytes` is log.cleaner.dedupe.buffer.size."""

    opened: Any
    manager: LogManager
    logs: dict[str, kstore.Log]

    def __init__(self, path: Path, clock: kstore.ManualClock, topics: dict[str, Any], map_bytes: int) -> None:
        self.path, self.clock, self.topics, self.map_bytes = path, clock, topics, map_bytes

    def start(self) -> None:
        self._open()
        self.configure_cleaner(dedupe_buffer_size=self.map_bytes)

    def _open(self) -> None:
        self.opened = kstore.LogStore.open(self.path, clock=self.clock)
        self.manager = self.opened._host.logs
        self._open_topics()

    def _open_topics(self) -> None:
        for name, options in self.topics.items():
            self.opened.create(name, exist_ok=True, **options)
        self.logs = {name: self.opened.log(name) for name in self.topics}

    @property
    def host(self) -> Any:
        return self.opened._host

    def do[Result](self, function: Callable[[], Result]) -> Result:
        result: Result = self.host.call_locked(function)
        return result

    def configure_cleaner(self, **values: Any) -> None:
        cleaner = self.manager.cleaner
        self.do(lambda: cleaner.reconfigure(cleaner.config._replace(**values)))

    def delete_before(self, topic: str, offset: int) -> None:
        self.logs[topic].delete_before(offset)

    def compact(self, topic: str) -> None:
        self.logs[topic].compact()
        wait_until(lambda: self.do(lambda: not self.manager.cleaner.in_progress), timeout=60, what="other cleanings")

    def kill(self) -> None:
        """Leaves the files as they are now."""
        copy = self.path.with_name("killed")
        self.do(lambda: shutil.copytree(self.path, copy, copy_function=shutil.copyfile, ignore=_reserve))
        for work in list(self.manager.cleaner.in_progress.values()):
            self.manager.cleaner.let_go(work)
        self.opened.close()
        shutil.rmtree(self.path)
        copy.rename(self.path)


_reserve = shutil.ignore_patterns("*reserve*")


class SingleOwner(Owner):
    @property
    def host(self) -> Any:
        return self.opened._source.host

    def _open(self) -> None:
        ((name, options),) = self.topics.items()
        self.opened = kstore.Log.open(self.path, clock=self.clock, **options)
        self.manager, self.logs = self.host.logs, {name: self.opened}
        self.host.add_cleaner()  # A log that is not compacted opens without one, but the year drives it itself.


class BrokerOwner(Owner):
    def _open(self) -> None:
        # The year appends markers directly to the partition, and reads them at once.
        self.opened = kstore.Broker(self.path, clock=self.clock, durable=False)
        self.manager = self.opened._host.app.context.replicas.logs
        self._open_topics()

    def delete_before(self, topic: str, offset: int) -> None:
        if "delete" not in self.topics[topic]["cleanup_policy"]:
            super().delete_before(topic, offset)  # DeleteRecords refuses such a topic.
            return
        partitions = [DeleteRecordsRequest.DeleteRecordsPartition(partition_index=0, offset=offset)]
        topics = [DeleteRecordsRequest.DeleteRecordsTopic(name=topic, partitions=partitions)]
        client = Client(self.opened.port)
        try:
            response = client.ask(DeleteRecordsRequest(topics=topics, timeout_ms=60_000), 2)
        finally:
            client.close()
        assert response.topics[0].partitions[0].error_code == 0
