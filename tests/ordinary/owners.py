"""The calls of a process that opens a directory as a store, as a `Broker`, or as a server with all its disks."""

import kstore
from kstore.errors import InvalidTxnStateError
from kstore.server.config.server_config import ServerConfig
from tests import fix_broker
from tests.server.shares.share_clients import SMALL

STORE, BROKER, SERVER = "store", "broker", "server"
OFFLINE, REFUSED = "offline", "refused"
CONFIG = SMALL | {"transaction.state.log.num.partitions": "1"}


class Owner:
    def open(self, kind, disks, now_ms):
        """Returns the port of a broker."""
        self.kind, self.clock = kind, kstore.ManualClock(now_ms)
        if kind == STORE:
            self.owner = kstore.LogStore.open(disks[0], clock=self.clock)
            return None
        if kind == BROKER:
            self.owner = kstore.Broker(disks[0], clock=self.clock, config=CONFIG)
        else:
            overrides = [f"{key}={value}" for key, value in (CONFIG | {"log.dirs": ",".join(disks)}).items()]
            self.owner = fix_broker.Broker(ServerConfig.from_arguments(disks[0], 0, overrides), self.clock)
            self.owner.start()
        return self.owner.port

    def close(self):
        (self.owner.stop if self.kind == SERVER else self.owner.close)()

    def create(self, topic, **options):
        self.owner.create(topic, **options)

    def pass_time(self, milliseconds):
        self.clock.advance(milliseconds=milliseconds)
        if self.kind == SERVER:
            self.owner.run(lambda app: app.tasks.do_all_that_is_due())
        else:
            self.owner.tend()

    def on_log(self, key, method, *arguments):
        try:
            log = self.owner.log(*key)
        except kstore.KafkaStorageError:
            return OFFLINE
        return getattr(self, method)(log, *arguments)

    def append(self, log, key, values):
        return log.extend([kstore.Message(value, key=key) for value in values]).start

    def compact(self, log):
        log.compact()

    def truncate(self, log, share):
        """Returns the offset at this share of the log, and the new end or REFUSED."""
        offset = log.start_offset + round(share * (log.end_offset - log.start_offset))
        starts = (each.base_offset for each in log.read_batches() if each.base_offset <= offset < each.next_offset)
        try:
            return offset, log.truncate_to(max(log.start_offset, next(starts, offset)))
        except InvalidTxnStateError, kstore.OffsetOutOfRangeError:
            return offset, REFUSED
        except kstore.KafkaStorageError as error:
            assert "could skip its new records" in str(error)  # noqa: PT017
            return offset, OFFLINE
