"""Content and damage for the archive of the fixture `tiered`."""

from tests.fix_tiered import value_of
from tests.server.transactions.test_transactions import TransactionalProducer

FEW_PARTITIONS = {"transaction.state.log.num.partitions": "1", "offsets.topic.num.partitions": "1"}


def write_transactions(tiered):
    """Returns the committed offsets in the archive. Two aborts span objects, and the last marker stays in the tail."""
    tiered.overrides |= FEW_PARTITIONS
    tiered.create()
    committed = []

    def end_offset():
        return tiered.look(lambda partition: partition.log.log_end_offset)

    def write(producer):
        offset = end_offset()
        assert producer.produce(0, value_of(offset)) == 0
        return offset

    def end(producer, *, commit):
        offset = end_offset()
        assert producer.end(commit=commit) == 0
        tiered.broker.wait_for(lambda app: app.context.replicas.get("t", 0).log.high_watermark > offset)

    for number in range(2):
        good, bad = (TransactionalProducer(tiered.client, f"{name}{number}", "t") for name in ("good", "bad"))
        assert good.add(0) == bad.add(0) == {0: 0}
        for _ in range(6):
            write(bad)
            committed.append(write(good))
        end(good, commit=True)
        end(bad, commit=False)
    archived = tiered.settle().manifest.end_offset
    assert 20 < archived < end_offset()
    return [offset for offset in committed if offset < archived]


def flip_byte(path, position):
    content = bytearray(path.read_bytes())
    content[position] ^= 1
    path.write_bytes(content)


def manifest_file(tiered):
    return tiered.directory.parent / "store" / tiered.files.key_of("manifest")


def make_hole(tiered):
    """Puts an older manifest back. The next leader finds that it lacks the offsets 10 to 19 of 23."""
    older = manifest_file(tiered.create().fill(13).settle()).read_bytes()
    tiered.fill(10).settle().broker.stop()
    manifest_file(tiered).write_bytes(older)
    assert tiered.start().settle().manifest.rows.holes() == [range(10, 20)]
