"""Share groups for `kstore groups` and `kstore consume`. librdkafka has no calls to describe or reset them."""

import argparse
from collections.abc import Mapping
from typing import NamedTuple

from kstore.cli.clients.pool import Pool
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.groups import SHARE, Group, read_groups
from kstore.cli.inspection.offsets import read_bounds
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.places import Key
from kstore.model import JsonObject


class ShareGroup(NamedTuple):
    group: Group
    offsets: list[JsonObject]


def read_share_group(options: argparse.Namespace, name: str) -> ShareGroup | None:
    """None if no share group has this name. Raises CommandError."""
    with Pool.from_options(options) as pool:
        survey = Survey(pool)
        group = read_groups(survey, name).get(name)
        if group is None or group.type != SHARE:
            return None
        return ShareGroup(group, group.partition_rows(read_bounds(survey, group.partitions)))


def find_share_group(options: argparse.Namespace, name: str) -> ShareGroup | None:
    """Also None if the cluster cannot be asked, because -X may have a login that only librdkafka knows."""
    try:
        found = read_share_group(options, name)
    except CommandError:
        return None
    if found is not None and found.group.committed is None:
        raise CommandError(f"{name}: the offsets of this share group are unknown now; try again")
    return found


def reset_share_group(options: argparse.Namespace, name: str, offsets: Mapping[Key, int]) -> None:
    from kstore.cli.admin.changes import set_start_offsets

    with Pool.from_options(options) as pool:
        set_start_offsets(Survey(pool), name, offsets)
