"""The subcommands of `kstore cluster`."""

from kstore.cli.commands.cluster.after_restore import add_after_restore
from kstore.cli.commands.cluster.after_snapshot import add_after_snapshot
from kstore.cli.commands.cluster.backup import add_backup
from kstore.cli.commands.cluster.broker_config import add_config
from kstore.cli.commands.cluster.close_zookeeper import add_close_zookeeper
from kstore.cli.commands.cluster.disk_use import add_disks
from kstore.cli.commands.cluster.export_import import add_export, add_import
from kstore.cli.commands.cluster.join import add_join
from kstore.cli.commands.cluster.moving_options import add_moving
from kstore.cli.commands.cluster.status import add_status
from kstore.cli.terminal.arguments import Commands, add_group


def add_commands(commands: Commands) -> None:
    group = add_group(
        commands,
        "cluster",
        "show a cluster's state and disk use; rebalance, back up, export or import it; drain and configure brokers",
    )
    add_status(group)
    add_moving(group)
    add_join(group)
    add_config(group)
    add_disks(group)
    add_backup(group)
    add_export(group)
    add_import(group)
    add_close_zookeeper(group)
    add_after_restore(group)
    add_after_snapshot(group)
