"""Lives that combine a switch of tiering with hidden folders and older settings, even if a replica knows of no release.

Consumers may then skip records or get deleted ones, which is the operator's fault (guarantee 10.6). So the only check
is that no object with an undeleted record is removed.
"""

import random
from collections.abc import Mapping

from kstore.cluster.tiered import DELETE_KEY, KEY, is_turned_off
from kstore.log.partition.partition_log import PartitionLog
from kstore.remote.manifest import decode_manifest
from kstore.remote.names import MANIFEST
from tests.sim.broker import SimBroker
from tests.sim.plan import TOPIC, Event, Plan
from tests.sim.tiered.archives import StoredArchive
from tests.sim.tiered.faults import ELECTION_S, TieredFaults
from tests.sim.tiered.invariants import ArchiveJudge
from tests.sim.tiered.plan import ON, burst, tiered_plan_of
from tests.sim.tiered.world import TieredWorld
from tests.sim.world import World

# One seed in so many is a mixed life.
SHARE = 4
MOVE_FOLDERS, ANY_OLDER_SETTINGS = "move folders away", "any older settings"
NEITHER_KEY = {KEY: "false", DELETE_KEY: "false"}


def mixed_plan_of(seed: int) -> Plan:
    plan, choose = tiered_plan_of(seed), random.Random(f"mixed {seed}")
    events = [each for each in plan.events if each.kind not in ("hide folders", "older settings")]
    if not any(each.kind.startswith("tiering") for each in events):
        events += burst(choose, ("tiering off", "pause", "tiering on", "tiering on"))
    for kind in choose.choices((MOVE_FOLDERS, ANY_OLDER_SETTINGS), k=4):
        events += burst(choose, (kind, choose.choice(("kill", "stop", "expire", "elect preferred")), kind))
    return plan._replace(events=tuple(sorted(events)))


def any_plan_of(seed: int) -> Plan:
    return (tiered_plan_of if seed % SHARE else mixed_plan_of)(seed)


def world_of(plan: Plan) -> TieredWorld:
    is_mixed = any(each.kind in (MOVE_FOLDERS, ANY_OLDER_SETTINGS) for each in plan.events)
    return (MixedWorld if is_mixed else TieredWorld)(plan)


class MixedFaults(TieredFaults):
    def __init__(self, world: MixedWorld) -> None:
        super().__init__(world)
        self._does |= {MOVE_FOLDERS: self._move_folders, ANY_OLDER_SETTINGS: self._restore_any}
        self._are_folders_away = False

    def on_log_changed(self, log: PartitionLog) -> None:
        """These faults last, whatever the replicas know."""

    def _move_folders(self, event: Event, who: SimBroker) -> str | None:
        """Brokers can write in their place, as in an unfinished copy of the store. The copy later overwrites that."""
        world = self._world
        if self._are_folders_away or TOPIC not in world.judge.topic_ids:
            return None
        folders, files = tuple(f"{world.archive_of(key).folder}/" for key in world.keys), world.bucket.files
        moved = {path: files.pop(path) for path in list(files) if path.startswith(folders)}

        def put_back() -> None:
            self._are_folders_away = False
            files.update(moved)

        self._are_folders_away = True
        self._for(event.for_s + ELECTION_S, put_back)
        return f"the folders of {TOPIC} are moved away"

    def _restore_any(self, event: Event, who: SimBroker) -> str | None:
        """Older settings never turn tiering off here, because guarantee 10.6 names that loss."""
        world = self._world
        if self._current_settings is not None or not (current := world.settings_of(TOPIC)):
            return None
        older = {**current, **(ON if is_turned_off(current) else NEITHER_KEY)}

        def correct() -> None:
            self._current_settings = None
            if world.settings_of(TOPIC) == older:  # Otherwise the operator has switched meanwhile.
                world.overwrite_settings(TOPIC, current)

        self._current_settings: Mapping[str, str] | None = current
        world.overwrite_settings(TOPIC, older)
        self._for(event.for_s + ELECTION_S, correct)
        return f"{TOPIC} gets older settings, with {KEY}={older[KEY]}"


class RemovalJudge(ArchiveJudge):
    def __init__(self, world: MixedWorld) -> None:
        super().__init__(world)
        # The end offset of each object of TOPIC that a manifest has listed. Other objects are leftovers of uploads.
        self._listed: dict[str, int] = {}

    def on_settings(self, topic: str) -> None:
        if topic == TOPIC and is_turned_off(self._world.settings_of(topic)):
            self._turned_off.add(topic)
            for key in self._world.keys if self._listed else ():
                self._allow_all(self._world.archive_of(key))

    def _allow_all(self, archive: StoredArchive) -> None:
        ends = (end for path, end in self._listed.items() if path.startswith(f"{archive.folder}/"))
        self._world.deletions.allow(archive.key, max(ends, default=0))

    def look(self, name: str, log: PartitionLog) -> None:
        """A release proves nothing while the folders are away."""

    def on_change(self, path: str, content: bytes | None) -> None:
        world, (folder, _, name) = self._world, path.rpartition("/")
        if f"/{TOPIC}." not in folder:
            return
        archive = StoredArchive(world.bucket, folder)
        if content is not None and name == MANIFEST:
            manifest = decode_manifest(content)
            state = "closed" if manifest.is_closed else f"[{manifest.start_offset}, {manifest.end_offset})"
            world.trace(f"{archive.key}: manifest {state}, claim {manifest.claim} in epoch {manifest.leader_epoch}")
            self._listed |= {f"{folder}/{row.name}": row.end_offset for row in manifest.rows if row.has_object}
            self.on_settings(TOPIC)
            if manifest.is_closed and TOPIC in self._turned_off:  # A leader may upload until it hears of the switch.
                self._allow_all(archive)
        elif content is None and self._listed.get(path, 0) > (bound := world.deletions.bound(archive.key)):
            World.fail(world, f"{archive.key}: {name} is removed, but only offsets below {bound} are deleted")


class MixedWorld(TieredWorld):
    def __init__(self, plan: Plan) -> None:
        super().__init__(plan)
        self.faults = MixedFaults(self)
        self.archive_judge = RemovalJudge(self)

    def fail(self, reason: str) -> None:
        """Ignores all other judges."""

    def _missing(self) -> str | None:
        return World._missing(self)

    def _compare(self) -> None:
        """Gives the leaders time for their deletions."""
        self._pass(self.loop.now + 2 * ELECTION_S)
