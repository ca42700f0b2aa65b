"""Runs with the Python of an installation: prints as JSON how kstore can use its OpenSSL, and whom that trusts."""

import json
import os
import ssl
import sys

from kstore.security.libssl import addresses_of, warn_if_unreachable

warn_if_unreachable()
session = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), server_side=True)
description = {
    "python": f"{sys.version_info.major}.{sys.version_info.minor}",
    "has_direct_calls": addresses_of(session) is not None,
    "authorities": os.path.realpath(ssl.get_default_verify_paths().openssl_cafile),
}
print(json.dumps(description))
