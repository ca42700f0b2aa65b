import pytest

from tests.cli.exports.sites import EXPORT, IMPORT, WITH_ACLS, numbered, saved
from tests.judge.home import KAFKA_4
from tests.judge.java import wait_until

pytestmark = [pytest.mark.kafka, pytest.mark.extended]

SHARE_STATE = {
    f"share.coordinator.state.topic.{key}": "1" for key in ("num.partitions", "replication.factor", "min.isr")
}
# Kafka 4 refuses a timestamp that is more than an hour ahead. The keys differ, so that compaction removes nothing.
RECORDS = [
    *((timestamp, value[-1:], value, headers) for timestamp, _, value, headers in numbered(5)),
    (2**42, b"\xff", None, [("h", None), ("h", b"1")]),
]


def populate(site, name, **settings):
    site.create(name, 2, cleanup_policy="compact", max_message_bytes=400, **settings)
    for record in RECORDS:
        site.write(name, [record], 1)
    site.configure_group(f"{name}-unused", {"share.auto.offset.reset": "earliest"})
    site.run(f"acls add --user {name} --operation Read --topic {name} --cluster")
    site.run(f"quotas set --user {name} --default-client-id --producer-byte-rate 1MB")
    site.run(f"users add {name} --password secret")
    site.commit(name, name, 0, 3)
    site.commit(f"{name}-workers", name, 0, 3, is_shared=True)


def has_all_of(site, directory):
    site.run("cluster export", check := f"{directory}-check")
    wanted, found = saved(directory), saved(check)
    kinds = [
        {name: (each["is_share_group"], each["settings"]) for name, each in export["groups"].items()}
        for export in (wanted, found)
    ]
    has_limits = all(each in found[part] for part in ("acls", "quotas") for each in wanted[part])
    return has_limits and kinds[0].items() <= kinds[1].items()


def test_kafka_and_kstore_import_each_others_export(start_kafka, site_at, old, new):
    kafka = site_at(start_kafka(KAFKA_4, overrides=WITH_ACLS | SHARE_STATE).bootstrap)
    populate(kafka, "theirs", message_timestamp_after_max_ms=2**60)
    assert "1 topic, 6 records, 3 groups, 2 ACLs, 1 quota, 1 user" in kafka.run(EXPORT, "--records=theirs").out
    assert "theirs needs a password" in new.run(IMPORT).out

    populate(old, "ours", message_downconversion_enable="false")
    old.run("cluster export ours --records=ours")
    assert "message.downconversion.enable" in kafka.run("cluster import ours --execute").out
    assert "nothing was changed" in kafka.run("cluster import ours --execute").out

    for site, name in ((new, "theirs"), (kafka, "ours")):
        assert site.read(name, 1) == RECORDS
        assert site.offsets(name, name) == site.offsets(f"{name}-workers", name) == [0, 3]
        assert site.settings(name)["cleanup.policy"] == "compact"
    assert has_all_of(new, "saved")
    wait_until(lambda: has_all_of(kafka, "ours"), timeout=30, what="the ACLs, quotas and groups")
