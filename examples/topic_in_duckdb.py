"""SQL over a topic, without a copy of it and without a broker. It needs the packages duckdb and pyarrow.

python examples/topic_in_duckdb.py data

If `data` does not exist, it gets some orders first. It may also be the log directory of a running Kafka.
"""

import json
import os
import sys

import duckdb

import kstore

ORDERS = [("ann", 3), ("bob", 5), ("ann", 4), ("eve", 2), ("bob", 1)]

TOTALS = """
    SELECT decode(key) AS customer, count(*) AS orders, sum((decode(value)->>'euros')::INTEGER) AS euros
    FROM orders GROUP BY customer ORDER BY euros DESC
"""


def fill(directory: str) -> None:
    with kstore.LogStore.open(directory) as store:
        store.create("orders", partitions=3)
        for customer, euros in ORDERS:
            log = store.log("orders", store.partition_for("orders", customer))
            log.append(json.dumps({"euros": euros}), key=customer)


def main(directory: str) -> None:
    if not os.path.exists(directory):
        fill(directory)
    with kstore.LogStore.open(directory, readonly=True) as store, duckdb.connect() as database:
        database.register("orders", store.scan("orders"))
        for customer, orders, euros in database.sql(TOTALS).fetchall():
            print(f"{customer}: {orders} orders, {euros} euros")


if __name__ == "__main__":
    main(sys.argv[1] if len(sys.argv) == 2 else sys.exit(__doc__))
