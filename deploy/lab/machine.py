"""One machine of the lab: a booted Debian under systemd-nspawn, on an overlay of the image, reached with ssh."""

import os
import platform
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from deploy.lab import namespaces
from deploy.lab.cgroups import Cgroup
from deploy.lab.host import STATE, LabError, run, wait_until, write
from deploy.lab.images import Release

MEMORY_BYTES = 4 << 30
USER = "admin"  # with sudo, as on Debian's cloud images
KEY = STATE / "id_ed25519"
SSH_OPTIONS = (
    "BatchMode=yes",
    "ConnectTimeout=10",
    "IdentitiesOnly=yes",
    "KexAlgorithms=curve25519-sha256",  # the default needs ten times the CPU
    "LogLevel=ERROR",
    "StrictHostKeyChecking=no",
    "UserKnownHostsFile=/dev/null",
)

FIRST_BOOT = f"""
useradd --create-home --shell /bin/bash {USER}
install --directory --owner {USER} --mode 700 /home/{USER}/.ssh
install --owner {USER} /etc/lab.pub /home/{USER}/.ssh/authorized_keys
ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
systemctl enable systemd-networkd
systemctl mask apt-daily.timer apt-daily-upgrade.timer console-getty.service fstrim.timer
"""


@dataclass(frozen=True)
class Machine:
    name: str
    address: str
    release: Release

    @property
    def directory(self) -> Path:
        return STATE / self.name

    @property
    def data(self) -> Path:
        """Its /data. It is not on the overlay, so that brokers write to an ordinary file system."""
        return self.directory / "data"

    @property
    def cgroup(self) -> Cgroup:
        return Cgroup(self.name)

    def start(self) -> None:
        """Returns when ssh works. A machine without a disk gets an empty one."""
        log = self.directory / "console.log"
        if not self.cgroup.has_processes():
            self.cut_power()
            if not (self.directory / "created").exists():
                self._create_disk()
            boot = self._nspawn("--boot", f"--network-bridge={namespaces.BRIDGE}", f"--bind={self.data}:/data")
            process = namespaces.start_detached(boot, log)
            wait_until(lambda: self.cgroup.has_processes() or process.poll() is not None, f"{self.name} starts")
        wait_until(lambda: not self.cgroup.has_processes() or self.succeeds("true"), f"{self.name} answers ({log})")
        if not self.cgroup.has_processes():
            raise LabError(f"{self.name} does not boot:\n{log.read_text()[-2000:]}")

    def _create_disk(self) -> None:
        self.destroy()
        for name in ("upper", "work", "root", "data"):
            (self.directory / name).mkdir(parents=True)
        files = {
            "hostname": self.name,
            "hosts": f"127.0.0.1 localhost\n{self.address} {self.name}",
            "machine-id": os.urandom(16).hex(),
            "lab.pub": KEY.with_suffix(".pub").read_text().strip(),
            "sudoers.d/lab": f"{USER} ALL=(ALL) NOPASSWD:ALL",
            "apt/sources.list": f"deb [trusted=yes] http://{namespaces.BRIDGE_ADDRESS}/{self.release.codename} ./",
            # The name must sort before 80-container-host0.network.
            "systemd/network/10-host0.network": (
                f"[Match]\nName=host0\n[Network]\nAddress={self.address}/16\nLinkLocalAddressing=no"
            ),
        }
        for name, text in files.items():
            write(self.directory / "upper/etc" / name, text + "\n")
        run(*self._nspawn("--pipe", "--private-network", "sh", "-ec", FIRST_BOOT))
        self.cgroup.remove()
        (self.directory / "created").touch()

    def _nspawn(self, *arguments: str) -> list[str]:
        """The image's own systemd-nspawn with the image's libraries, so that the host needs neither."""
        image, root = self.release.image, self.directory / "root"
        libraries = image / f"usr/lib/{platform.machine()}-linux-gnu"
        layers = f"lowerdir={image},upperdir={self.directory}/upper,workdir={self.directory}/work"
        mount = 'mount -t tmpfs lab /run && mount -t overlay -o "$1" overlay "$2" && shift 2 && exec "$@"'
        return [
            *self.cgroup.create(MEMORY_BYTES),
            *namespaces.enter(),
            *("unshare", "--mount", "sh", "-c", mount, "sh", layers, str(root)),
            *(str(next(libraries.glob("ld-linux*"))), "--library-path", f"{libraries}:{libraries}/systemd"),
            *(f"{image}/usr/bin/systemd-nspawn", "--register=no", "--keep-unit", "--link-journal=no"),
            *("--settings=no", "--resolv-conf=off", "--timezone=off", f"--directory={root}", f"--machine={self.name}"),
            *arguments,
        ]

    def shut_down(self) -> None:
        self.succeeds("sudo systemctl poweroff")  # the connection may end before the command
        wait_until(lambda: not self.cgroup.has_processes(), f"{self.name} shuts down")

    def cut_power(self) -> None:
        """Kills all processes. Unlike after a real power cut, data in the page cache survives."""
        self.cgroup.remove()
        # The kernel removes the device only when the last connection of the machine has timed out.
        subprocess.run([*namespaces.enter(), "ip", "link", "delete", f"vb-{self.name}"], capture_output=True)

    def destroy(self) -> None:
        """The machine is lost with its disk."""
        self.cut_power()
        if self.directory.exists():
            shutil.rmtree(self.directory)

    def set_connected(self, is_connected: bool) -> None:
        """Takes the machine from the bridge or puts it back. Its packets are lost without a sign."""
        change = ("master", namespaces.BRIDGE) if is_connected else ("nomaster",)
        run(*namespaces.enter(), "ip", "link", "set", f"vb-{self.name}", *change)

    def ssh(self, *command: str) -> list[str]:
        options = [f"-o{option}" for option in SSH_OPTIONS]
        return [*namespaces.enter(), "ssh", "-F", "none", "-i", str(KEY), *options, f"{USER}@{self.address}", *command]

    def run(self, script: str) -> str:
        return run(*self.ssh(script))

    def succeeds(self, script: str) -> bool:
        return subprocess.run(self.ssh(script), stdin=subprocess.DEVNULL, capture_output=True).returncode == 0

    def install(self, packages: str) -> None:
        sudo = "sudo DEBIAN_FRONTEND=noninteractive"
        self.run(f"{sudo} dpkg --configure -a && {sudo} apt-get update")
        self.run(f"{sudo} apt-get install --yes --no-install-recommends {packages}")

    def upload(self, source: Path, directory: str) -> None:
        """Copies a file or a directory into `directory`, which is relative to the user's home."""
        pipe = 'tar --create --directory "$1" "$2" | "${@:3}"'
        extract = self.ssh(f"mkdir -p {directory} && tar --extract --directory {directory}")
        run("bash", "-o", "pipefail", "-c", pipe, "bash", source.parent, source.name, *extract)
