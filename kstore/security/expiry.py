"""Which certificates of a key store and a trust store are about to expire.

An authority counts only if something depends on it. A trust store may be a bundle of public authorities, or still hold
one that was replaced long ago.
"""

from kstore.security.certificate import Certificate
from kstore.security.key_stores import KeyStore, TrustStore

DAY_MS = 24 * 60 * 60 * 1000
WARNING_MS = 14 * DAY_MS
# A trust store with more authorities is a public bundle.
MAX_OWN_AUTHORITIES = 20


def find_expiring(
    key_store: KeyStore | None, trust_store: TrustStore | None, now_ms: int, *, verifies_peers: bool
) -> list[Certificate]:
    """Includes those that have expired."""
    own, chain = (key_store.chain[:1], key_store.chain[1:]) if key_store else ([], [])
    trusted = trust_store.certificates if trust_store else []
    needed = own + [each for each in chain if each.issuer != each.subject]
    # A renewed authority replaces the earlier one of its name.
    authorities = {each.subject: each for each in sorted([*chain, *trusted], key=lambda each: each.expiry_ms)}
    for certificate in needed:  # The list grows up to the root.
        issuer = authorities.pop(certificate.issuer, None)
        if issuer is not None and issuer not in needed:
            needed.append(issuer)
    if verifies_peers and len(trusted) <= MAX_OWN_AUTHORITIES:
        needed += [each for each in authorities.values() if each.expiry_ms > now_ms - WARNING_MS]
    return [each for each in dict.fromkeys(needed) if each.expiry_ms < now_ms + WARNING_MS]
