"""Whole clusters in one thread, from one seed: the broker's own classes over simulated time, network, ZooKeeper, disk.

    python -m tests.sim 20000:30000         many seeds, on both cores; resumes an interrupted run
    python -m tests.sim --story 20017       the events of one seed
    python -m tests.sim --log 20017         the same, with what the brokers log
    python -m tests.sim --tiered 0:500      with tiered topics, and faults of their store
    python -m tests.sim --flushing 0:500    with flushes and journals, and power cuts of all brokers at once

In dependency order: loop (virtual time, processes), network, zookeeper, kazoo_client, disk, journals, listeners (the
simulated system); invariants, ledger, transactions (the checks); broker, clients, transactional_producer, admin,
monitor; plan, faults (what goes wrong); surroundings, world, scripted, shrink, flushing, tiered, kinds. kstore has no
code for the simulator: brokers are built by `kstore.server.app`.
"""
