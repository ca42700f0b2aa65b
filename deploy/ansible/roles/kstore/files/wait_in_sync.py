"""Waits until all brokers are live and all replicas are in sync: COMMAND BOOTSTRAP SECONDS NAME=ID...

`kstore cluster status --wait` is not enough, because it knows no broker without replicas, and waits long for one that
is down.
"""

import json
import subprocess
import sys
import time

MISSING_BROKER_S = 60

command, bootstrap, seconds, *pairs = sys.argv[1:]
names = {int(number): name for name, number in (pair.split("=") for pair in pairs)}
status_command = [command, "cluster", "status", "-b", bootstrap]
started = last_complete = time.monotonic()
while True:
    done = subprocess.run([*status_command, "--json"], capture_output=True, text=True)
    brokers = json.loads(done.stdout)["brokers"] if done.stdout else []
    known = names.keys() | {each["broker"] for each in brokers}
    missing = known - {each["broker"] for each in brokers if each["alive"]}
    now = time.monotonic()
    if not missing:
        last_complete = now
        if done.returncode == 0 and any(each["controls"] for each in brokers):
            sys.exit(0)
    if now - started > float(seconds) or now - last_complete > MISSING_BROKER_S:
        break
    time.sleep(1)

faults = {each["broker"]: f"{each['out_of_sync']} replicas are out of sync" for each in brokers if each["out_of_sync"]}
faults |= dict.fromkeys(missing, "the broker is not in the cluster")
for number, fault in sorted(faults.items()):
    print(f"{names.get(number, f'broker {number}')}: {fault}", file=sys.stderr)
subprocess.run(status_command)
sys.exit(f"the cluster is not in sync after {now - started:.0f} s")
