"""The check that TLS takes the fast path under a bundled Python, for the lab, the image and the bundles."""

import json
from pathlib import Path

from deploy.interpreters import OLDEST_NAME

SCRIPT = Path(__file__).with_name("describe_openssl.py").read_text()
SLOW_TLS_WARNING = "cannot call the OpenSSL"


def check_openssl(output: str) -> None:
    """Fails unless SCRIPT has found the fast path and Debian's authorities. `output` may include standard error."""
    assert SLOW_TLS_WARNING not in output
    expected = {"python": OLDEST_NAME, "has_direct_calls": True, "authorities": "/etc/ssl/certs/ca-certificates.crt"}
    assert json.loads(output) == expected
