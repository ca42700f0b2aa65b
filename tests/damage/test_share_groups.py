"""A share group stores its progress, so a job that it skips before the repair would never return."""

import time
from contextlib import closing, suppress

import pytest
from confluent_kafka import KafkaException, ShareConsumer
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

from tests.damage.cluster import TOPIC, Cluster
from tests.damage.harm import FIELDS, batches_in, flip
from tests.log.build import batch

JOBS = 200


@pytest.mark.parametrize(("number", "max_records"), [(-1, 500), (5, 10)], ids=["ends a segment", "ends a fetch"])
def test_raised_base_offset_skips_no_job(tmp_path, number, max_records):
    with Cluster(tmp_path) as cluster:
        cluster.brokers.create_topic(TOPIC, partitions=1, segment_bytes=3000)
        cluster.append([batch(1, timestamp=int(1000 * time.time()), value=b"%d" % job) for job in range(JOBS)])
        entry = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
        group = ConfigResource("group", "g", incremental_configs=[entry])
        cluster.admin.incremental_alter_configs([group])[group].result(30)
        segment, done = cluster.segments(cluster.leader)[0], set()
        flip(segment, batches_in(segment)[number].position + FIELDS["base offset"][-1], 0x80)
        options = {"bootstrap.servers": cluster.brokers.bootstrap_servers, "group.id": "g"}
        with closing(ShareConsumer({**options, "max.poll.records": max_records})) as consumer:
            consumer.subscribe([TOPIC])

            def work():
                with suppress(KafkaException):
                    done.update(int(each.value()) for each in consumer.poll(0.1) if not each.error())
                return JOBS - 1 in done

            cluster.wait(work, "the last job")
        assert done == set(range(JOBS))
