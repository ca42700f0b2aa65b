"""Damage in the files of a running broker. Its scrub has to find and repair it, whatever else fails meanwhile."""

import io
import random
import re
from contextlib import redirect_stdout, suppress
from pathlib import Path

from kstore.cli.commands.log.repair import repair
from kstore.cli.repair.plan import Action
from kstore.cli.terminal.errors import UsageError
from kstore.errors import KafkaError
from tests.chaos.cluster import Cluster, UnknownError, eventually
from tests.chaos.faults import OnBroker, Target
from tests.damage.harm import HARMS, OF_SEGMENTS, batches_in, overwrite
from tests.judge.kstore import KstoreServer

SCRUB = ("--scrub-rate", "30MiB", "--scrub-interval", "5s")
FOUND = re.compile(r"healing\.case (\S+): (offsets .* are damaged|damaged .* rebuilt)")
# No replica serves records below the log start, so their damage stays until retention removes it.
ONLY_DELETED = re.compile(rf"(.*{re.escape(Action.DROP.value)}\n)+nothing was changed.*\n")


class BitRot(OnBroker):
    """The files are left alone while a replica is out of sync, so that a sound copy exists."""

    def __init__(self, target: Target, seed: float) -> None:
        super().__init__(target)
        self.seed = seed

    def begin(self, cluster: Cluster) -> str:
        struck, rng = cluster.brokers[self.choose(cluster)], random.Random(self.seed)
        # The files may be damaged already, or be replaced meanwhile.
        with suppress(UnknownError, KafkaError, FileNotFoundError, IndexError):
            if isinstance(struck.server, KstoreServer) and not cluster.down and not cluster.out_of_sync():
                found = [each for disk in struck.disks for each in sorted(disk.directory.glob("*-[0-9]/*.log"))]
                segment = rng.choice([each for each in found if each.stat().st_size > 10_000])
                cluster.harmed.add(segment.parent.name)
                name = harm_old_part(segment, cluster.directory / "old-part", rng)
                return f"damage ({name}) in {segment.parent.name}/{segment.name} of broker {struck.id}"
        return "no damage"

    def end(self, cluster: Cluster) -> None:
        pass


def harm_old_part(segment: Path, scratch: Path, rng: random.Random) -> str:
    """The newer half of an active segment may have no other copy yet."""
    is_active = segment == max(segment.parent.glob("*.log"))
    may_cut = not is_active and not segment.parent.name.startswith("__")
    name = rng.choice([each for each in sorted(HARMS) if may_cut or not each.startswith("cut")])
    if is_active and name in OF_SEGMENTS:
        batches = batches_in(segment)
        scratch.write_bytes(b"".join(each.memoryview() for each in batches[: len(batches) // 2]))
        HARMS[name](scratch, rng)
        overwrite(segment, 0, scratch.read_bytes())
    else:
        HARMS[name](segment, rng)
    return name


def wait_until_healed(cluster: Cluster) -> int:
    """Also asserts that no healthy log was called damaged. Returns the number of findings so far."""

    def damage_of(directory: Path) -> str:
        with redirect_stdout(io.StringIO()) as shown, suppress(FileNotFoundError, UsageError):
            if repair(str(directory), None, may_give_up=False, executes=False) == 0:
                return ""
        return "" if ONLY_DELETED.fullmatch(shown.getvalue()) else f"{directory}: {shown.getvalue()}"

    for disk in [disk for broker in cluster.brokers.values() for disk in broker.disks]:
        for directory in [each for each in disk.directory.iterdir() if each.name in cluster.harmed]:
            eventually(lambda at=directory: damage_of(at), wanted="".__eq__, timeout=90, what="all is repaired")
    logs = "".join(each.read_text(errors="replace") for each in cluster.directory.glob("broker-*/*.run/server.log"))
    findings = FOUND.findall(logs)
    assert not [each for each in findings if each[0] not in cluster.harmed], findings
    return len(findings)
