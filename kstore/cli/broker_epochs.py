"""The broker epochs of a cluster. Only ZooKeeper has them, because no response to a client contains them."""


def broker_epochs(connect: str, timeout: float) -> dict[int, int]:
    """The epochs of the registered brokers. Writes nothing. Raises CommandError."""
    from kstore.cli.zookeeper import in_session
    from kstore.cluster.zk.store import ClusterStore

    brokers = in_session(lambda session: ClusterStore(session).brokers(), connect, timeout)
    return {broker.id: broker.epoch for broker in brokers.values()}
