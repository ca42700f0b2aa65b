"""Each way in which a program can write records with default options.

A way writes `values` to a log in `path`. It calls `confirmed` as soon as it has been told that all are stored, and
before it closes anything.
"""

import asyncio
from functools import partial

import kstore


def append(log, values):
    for value in values:
        log.append(value)


def extend(log, values):
    log.extend(values)


def leave_batch(log, values):
    with log.batch(batch_bytes=300) as batch:
        for value in values:
            batch.append(value)


def await_pending(log, values):
    batch = log.batch(batch_bytes=300)
    [batch.append(value) for value in values][-1].result()


def put(log, values):
    table = log.table()
    for value in values:
        table.put(value, value, replaces=None)


def append_in_tasks(log, values):
    async def main():
        wrapped = kstore.AsyncLog(log)
        await asyncio.gather(*map(wrapped.append, values))

    asyncio.run(main())


def in_log(write, path, values, confirmed, **options):
    with kstore.Log.open(path, segment_bytes=2000, **options) as log:
        write(log, values)
        confirmed()


def in_topic(open_owner, write, path, values, confirmed):
    with open_owner(path) as owner:
        owner.create("log", segment_bytes=2000)
        write(owner.log("log"), values)
        confirmed()


OWNERS = {
    "plain": in_log,
    "shared": partial(in_log, shared=True),
    "store": partial(in_topic, kstore.LogStore.open),
    "broker": partial(in_topic, kstore.Broker),
}
WAYS = {
    f"{owner}-{write.__name__}": partial(run, write)
    for owner, run in OWNERS.items()
    for write in (append, extend, leave_batch, await_pending, put, append_in_tasks)
}
VALUES = [b"value %d" % number for number in range(50)]


def stored_values(path, way):
    if way.startswith(("store", "broker")):
        with kstore.LogStore.open(path) as store:
            return [record.value for record in store.log("log")]
    with kstore.Log.open(path) as log:
        return [record.value for record in log]
