"""A store or a `kstore.Broker` opens one log directory, which may be one of several disks of a broker.

It leaves the partitions of the other disks offline. An empty copy would take records at offsets that exist already, and
the broker would not start with both copies.
"""

import logging
from collections.abc import Collection

from kstore.cluster.image import ClusterImage
from kstore.cluster.other_directories import listed, partitions_elsewhere
from kstore.errors import ConfigError
from kstore.log.dirs.contents import partitions_in
from kstore.log.dirs.manager import LogManager
from kstore.log.dirs.meta_properties import MetaProperties
from kstore.model import TopicPartition

log = logging.getLogger(__name__)

REMEDY = "start kstore-server with all directories in log.dirs, or open a backup that was made of all of them"


def leave_other_directories(logs: LogManager, image: ClusterImage) -> Collection[TopicPartition]:
    """Takes the partitions of other directories offline before the logs are loaded, and returns them.

    Raises ConfigError if this directory has no partition, because it may be only a `metadata.log.dir`. Raises OSError.
    """
    path = logs.dirs[0].path
    present = set(partitions_in(path))
    owner = MetaProperties(logs.cluster_id or "", logs.node_id, logs.directory_ids.get(path))
    elsewhere = partitions_elsewhere(image, owner, present)
    if not elsewhere:
        return ()
    text = f"{path} is one of several log directories of a broker, and {listed(elsewhere)} must be in another one"
    if not present:
        raise ConfigError(f"{text}: {REMEDY}")
    log.warning("%s. These partitions are offline here; to use them, %s", text, REMEDY)
    logs.offline.update(dict.fromkeys(elsewhere, f"it is in another log directory than {path}; {REMEDY}"))
    return frozenset(elsewhere)
