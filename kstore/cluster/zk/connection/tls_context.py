"""The TLS context for connections to ZooKeeper. A trust store is the only source of trust, as in X509Util.java."""

import ssl

from kstore.cluster.zk.security import Tls


def tls_context(tls: Tls) -> ssl.SSLContext:
    """Reads the files again, so that a new connection uses a renewed certificate. Raises OSError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = tls.check_hostname
    if tls.truststore or tls.default_trust:
        # Trust every certificate in the store, also one that is not a root, as Java does.
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        context.load_verify_locations(tls.truststore, cadata=tls.default_trust)
    else:
        context.load_default_certs(ssl.Purpose.SERVER_AUTH)
    if tls.keystore:
        # Always give a password, because OpenSSL would ask for a missing one on the terminal.
        context.load_cert_chain(tls.keystore, password=tls.password or "")
    return context
