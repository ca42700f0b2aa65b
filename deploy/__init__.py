"""Builds and installs kstore: wheels, bundles, the container image and the lab.

A machine's `python3` is often too old for these modules, so this file keeps a syntax that older Pythons parse.
"""

import sys

if sys.version_info < (3, 14):
    sys.exit(
        f"kstore needs Python 3.14 or newer, not {sys.version.split()[0]}. Choose it with `make PYTHON=python3.14`."
        " docs/cluster/ansible.md shows how to install one on Debian."
    )
