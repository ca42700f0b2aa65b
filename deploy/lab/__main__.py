"""The seven machines on one developer machine (docs/internals/lab.md)."""

import argparse
import subprocess
import sys

from deploy.lab.bundles import current_bundle
from deploy.lab.host import LabError, check_host, check_root, say
from deploy.lab.lab import ADDRESSES, SEVEN, Lab, remove_lab
from deploy.wheels import BuildError


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 -m deploy.lab", description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("up", help="start the seven machines and run site.yml")
    commands.add_parser("down", help="remove all machines with their disks")
    start = commands.add_parser("start", help="only start machines; new ones are empty")
    start.add_argument("machines", nargs="+", choices=ADDRESSES)
    ssh = commands.add_parser("ssh", help="log in to a machine, or run a command there")
    ssh.add_argument("machine", choices=ADDRESSES)
    ssh.add_argument("words", nargs=argparse.REMAINDER)
    return parser.parse_args()


def build_cluster(lab: Lab) -> None:
    bundle = current_bundle()
    lab.start(*SEVEN)
    lab.prepare_ansible(bundle)
    if subprocess.run(lab.playbook_command("site.yml"), stdin=subprocess.DEVNULL).returncode:
        raise LabError("site.yml failed. The machines still run, and `make lab` continues")
    say("the cluster runs. Try: python3 -m deploy.lab ssh kafka1 kstore cluster status")


def main() -> int:
    options = parse_arguments()
    try:
        check = check_host if options.command in ("up", "start") else check_root
        check()
        match options.command:
            case "up":
                build_cluster(Lab())
            case "down":
                remove_lab()
            case "start":
                Lab().start(*options.machines)
            case "ssh":
                return subprocess.run(Lab()[options.machine].ssh(*options.words)).returncode
    except (LabError, BuildError, OSError) as error:
        print(f"lab: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        say("interrupted: `make lab` continues, `make lab-down` removes the lab")
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main())
