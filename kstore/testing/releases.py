"""The API versions of Kafka's releases, for `as_version`.

The table comes from each release's kafka-clients jar (`tests/testing/ReleaseApis.java`). Up to 3.9 it describes a
broker with ZooKeeper. It has only the APIs that kstore offers to clients.
"""

import re

from kstore.protocol.api_keys import Api, api_name

# Releases before 0.11 have only message formats 0 and 1.
RELEASES = [
    (0, 11),
    *((major, minor) for major, last in ((1, 1), (2, 8), (3, 9), (4, 4)) for minor in range(last + 1)),
]

# API -> its changes, as RELEASE:HIGHEST or RELEASE:LOWEST-HIGHEST.
CHANGES = {
    "Produce": "0.11:3 1.0:5 2.0:6 2.1:7 2.4:8 2.8:9 3.7:10 3.8:11 4.0:3-12 4.1:3-13",
    "Fetch": "0.11:5 1.0:6 1.1:7 2.0:8 2.1:10 2.3:11 2.7:12 3.1:13 3.5:15 3.7:16 3.9:17 4.0:4-17 4.1:4-18",
    "ListOffsets": "0.11:2 2.0:3 2.1:4 2.2:5 2.8:6 3.0:7 3.5:8 3.9:9 4.0:1-10 4.2:1-11",
    "Metadata": "0.11:4 1.0:5 2.0:6 2.1:7 2.3:8 2.4:9 2.8:11 3.1:12 4.0:13",
    "OffsetCommit": "0.11:3 2.0:4 2.1:6 2.3:7 2.4:8 3.7:9 4.0:2-9 4.2:2-10",
    "OffsetFetch": "0.11:3 2.0:4 2.1:5 2.4:6 2.5:7 3.0:8 3.7:9 4.0:1-9 4.2:1-10",
    "FindCoordinator": "0.11:1 2.0:2 2.4:3 3.0:4 3.8:5 3.9:6",
    "JoinGroup": "0.11:2 2.0:3 2.2:4 2.3:5 2.4:6 2.5:7 3.2:9 4.0:2-9 4.1:9",
    "Heartbeat": "0.11:1 2.0:2 2.3:3 2.4:4",
    "LeaveGroup": "0.11:1 2.0:2 2.4:4 3.2:5",
    "SyncGroup": "0.11:1 2.0:2 2.3:3 2.4:4 2.5:5",
    "DescribeGroups": "0.11:1 2.0:2 2.3:3 2.4:5 4.0:6",
    "ListGroups": "0.11:1 2.0:2 2.4:3 2.6:4 3.8:5",
    "SaslHandshake": "0.11:0 1.0:1",
    "ApiVersions": "0.11:1 2.0:2 2.4:3 3.9:4 4.4:5",
    "CreateTopics": "0.11:2 2.0:3 2.4:5 2.7:6 2.8:7 4.0:2-7",
    "DeleteTopics": "0.11:1 2.0:2 2.1:3 2.4:4 2.7:5 2.8:6 4.0:1-6",
    "DeleteRecords": "0.11:0 2.0:1 2.6:2",
    "InitProducerId": "0.11:0 2.0:1 2.4:2 2.5:3 2.7:4 3.8:5",
    "OffsetForLeaderEpoch": "0.11:0 2.0:1 2.1:2 2.3:3 2.8:4 4.0:2-4",
    "AddPartitionsToTxn": "0.11:0 2.0:1 2.7:2 2.8:3 3.6:4 3.8:5",
    "AddOffsetsToTxn": "0.11:0 2.0:1 2.7:2 2.8:3 3.8:4",
    "EndTxn": "0.11:0 2.0:1 2.7:2 2.8:3 3.8:4 4.0:5",
    "WriteTxnMarkers": "0.11:0 2.8:1 4.0:1-1 4.2:1-2",
    "TxnOffsetCommit": "0.11:0 2.0:1 2.1:2 2.5:3 3.8:4 4.0:5 4.4:6",
    "DescribeAcls": "0.11:0 2.0:1 2.5:2 3.3:3 4.0:1-3",
    "CreateAcls": "0.11:0 2.0:1 2.5:2 3.3:3 4.0:1-3",
    "DeleteAcls": "0.11:0 2.0:1 2.5:2 3.3:3 4.0:1-3",
    "DescribeConfigs": "0.11:0 1.1:1 2.0:2 2.6:3 2.8:4 4.0:1-4",
    "AlterConfigs": "0.11:0 2.0:1 2.8:2",
    "AlterReplicaLogDirs": "1.0:0 2.0:1 2.8:2 4.0:1-2",
    "DescribeLogDirs": "1.0:0 2.0:1 2.6:2 3.2:3 3.3:4 4.0:1-4 4.3:1-5",
    "SaslAuthenticate": "1.0:0 2.2:1 2.5:2",
    "CreatePartitions": "1.0:0 2.0:1 2.5:2 2.7:3",
    "CreateDelegationToken": "1.1:0 2.0:1 2.4:2 3.3:3 4.0:1-3",
    "RenewDelegationToken": "1.1:0 2.0:1 2.5:2 4.0:1-2",
    "ExpireDelegationToken": "1.1:0 2.0:1 2.5:2 4.0:1-2",
    "DescribeDelegationToken": "1.1:0 2.0:1 2.5:2 3.3:3 4.0:1-3",
    "DeleteGroups": "1.1:0 2.0:1 2.4:2 4.4:3",
    "ElectLeaders": "2.2:0 2.4:2",
    "IncrementalAlterConfigs": "2.3:0 2.4:1",
    "AlterPartitionReassignments": "2.4:0 4.1:1",
    "ListPartitionReassignments": "2.4:0",
    "OffsetDelete": "2.4:0",
    "DescribeClientQuotas": "2.6:0 2.8:1",
    "AlterClientQuotas": "2.6:0 2.8:1",
    "DescribeUserScramCredentials": "2.7:0",
    "AlterUserScramCredentials": "2.7:0",
    "DescribeQuorum": "4.0:2",
    "UpdateFeatures": "2.7:0 3.3:1 4.0:2",
    "DescribeCluster": "2.8:0 3.7:1 4.0:2",
    "DescribeProducers": "2.8:0",
    "UnregisterBroker": "4.0:0",
    "DescribeTransactions": "3.0:0",
    "ListTransactions": "3.0:0 3.8:1 4.1:2",
    "ConsumerGroupHeartbeat": "3.7:0 4.0:1",
    "ConsumerGroupDescribe": "3.8:0 4.0:1",
    "ListConfigResources": "4.0:0 4.1:1",
    "DescribeTopicPartitions": "4.0:0",
    "ShareGroupHeartbeat": "4.1:1-1",
    "ShareGroupDescribe": "4.1:1-1",
    "ShareFetch": "4.1:1-1 4.2:1-2",
    "ShareAcknowledge": "4.1:1-1 4.2:1-2",
    "InitializeShareGroupState": "4.1:0",
    "ReadShareGroupState": "4.1:0",
    "WriteShareGroupState": "4.1:0 4.2:1",
    "DeleteShareGroupState": "4.1:0",
    "ReadShareGroupStateSummary": "4.1:0 4.2:1",
    "StreamsGroupHeartbeat": "4.2:0 4.4:1",
    "StreamsGroupDescribe": "4.2:0 4.4:1",
    "DescribeShareGroupOffsets": "4.1:0 4.2:1",
    "AlterShareGroupOffsets": "4.1:0",
    "DeleteShareGroupOffsets": "4.1:0",
    "StreamsGroupTopologyDescriptionUpdate": "4.4:0",
}


def api_versions(release: str) -> dict[int, range]:
    """API key -> its versions in a release such as "2.8" or "2.8.2". Raises ValueError."""
    wanted = _parse_release(release)
    versions: dict[int, range] = {}
    for key in Api:
        for change in CHANGES.get(api_name(key), "").split():
            since, _colon, numbers = change.partition(":")
            lowest, _dash, highest = numbers.rpartition("-")
            if _parse_release(since) <= wanted:
                versions[key] = range(int(lowest or 0), int(highest) + 1)
    return versions


def _parse_release(text: str) -> tuple[int, int]:
    match = re.fullmatch(r"(\d+)\.(\d+)(\.\d+)*", str(text))
    if match is None or (release := (int(match[1]), int(match[2]))) not in RELEASES:
        known = ", ".join(f"{major}.{minor}" for major, minor in RELEASES)
        raise ValueError(f"{text!r} is not one of the Kafka releases {known}")
    return release
