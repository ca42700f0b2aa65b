"""The machines of deploy/ansible/inventory.yml, and two that tests add: a fourth broker and a client."""

import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from deploy.lab import images, namespaces
from deploy.lab.cgroups import Cgroup
from deploy.lab.host import ROOT, STATE, LabError, run, say, write
from deploy.lab.images import RELEASES, Release
from deploy.lab.machine import KEY, Machine

ADDRESSES = {
    "ansible": "172.16.0.10",
    "zookeeper1": "172.16.0.11",
    "zookeeper2": "172.16.0.12",
    "zookeeper3": "172.16.0.13",
    "kafka1": "172.16.0.21",
    "kafka2": "172.16.0.22",
    "kafka3": "172.16.0.23",
    "kafka4": "172.16.0.24",
    "client": "172.16.0.30",
}
ZOOKEEPERS = ("zookeeper1", "zookeeper2", "zookeeper3")
BROKERS = ("kafka1", "kafka2", "kafka3")
SEVEN = ("ansible", *ZOOKEEPERS, *BROKERS)
BOOTSTRAP = ",".join(f"{ADDRESSES[name]}:9092" for name in BROKERS)
PLAYBOOKS = "kstore/deploy/ansible"  # on the machine `ansible`
RELEASES_FILE = STATE / "debian"


def choose_releases() -> list[Release]:
    """Returns the Debian releases of the existing lab, or those of the variable DEBIAN, or both."""
    wanted = os.environ.get("DEBIAN")
    if RELEASES_FILE.exists():
        existing = RELEASES_FILE.read_text()
        if wanted and wanted != existing:
            raise LabError(f"a lab with DEBIAN={existing} exists: make lab-down")
        wanted = existing
    if not wanted:
        return list(RELEASES.values())
    if wanted not in ("12", "13", "12,13", "13,12"):
        raise LabError(f"DEBIAN={wanted}: give 12, 13, or both with a comma")
    return [RELEASES[number] for number in wanted.split(",")]


class Lab:
    def __init__(self) -> None:
        self.releases = choose_releases()

    def __getitem__(self, name: str) -> Machine:
        """With two releases, zookeeper3 and kafka3 have the second one."""
        return Machine(name, ADDRESSES[name], self.releases[-1 if name.endswith("3") else 0])

    def start(self, *names: str) -> None:
        os.umask(0o022)  # the files of the machines must be readable for their users
        with ThreadPoolExecutor() as pool:
            list(pool.map(images.prepare, self.releases))
        namespaces.start()
        write(RELEASES_FILE, ",".join(release.number for release in self.releases))
        for release in self.releases:
            link = namespaces.REPOSITORIES / release.codename
            link.unlink(missing_ok=True)
            link.symlink_to(release.repository)
        if not KEY.exists():
            run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "lab", "-f", KEY)
        say("starting " + ", ".join(f"{name} (Debian {self[name].release.number})" for name in names))
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda name: self[name].start(), names))

    def prepare_ansible(self, *bundles: Path) -> None:
        """Does the steps of an operator before the first playbook."""
        machine = self["ansible"]
        if not machine.succeeds("test -e .ssh/id_ed25519"):
            machine.install("ansible-core")
            machine.upload(KEY, ".ssh")
        has_inventory = machine.succeeds(f"cp {PLAYBOOKS}/inventory.yml .kept-inventory")
        machine.upload(ROOT / "deploy", "kstore")
        if has_inventory:
            machine.run(f"mv .kept-inventory {PLAYBOOKS}/inventory.yml")
        machine.run(f"sed -i 's/# kstore_secured: true/kstore_secured: false/' {PLAYBOOKS}/inventory.yml")
        for bundle in bundles:
            machine.upload(bundle, "kstore/dist")

    def playbook_command(self, arguments: str) -> list[str]:
        return self["ansible"].ssh(f"cd {PLAYBOOKS} && LC_ALL=C.UTF-8 ansible-playbook {arguments} 2>&1")


def remove_lab() -> None:
    Cgroup("").remove()
    if STATE.exists():
        shutil.rmtree(STATE)
