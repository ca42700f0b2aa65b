"""Users with SCRAM credentials, and the checks of changes to them (KIP-554)."""

from collections.abc import Collection, Mapping

from kstore.errors import ResourceNotFoundError, UnacceptableCredentialError
from kstore.security.scram_credential import MAX_ITERATIONS, MIN_ITERATIONS, ScramCredential

# Mechanisms by their number in requests and records (ScramMechanism.java).
MECHANISMS = {1: "SCRAM-SHA-256", 2: "SCRAM-SHA-512"}
MECHANISM_IDS = {name: number for number, name in MECHANISMS.items()}

# Mechanism -> credential.
Credentials = Mapping[str, ScramCredential]
# Mechanism -> the new credential, or None to delete it.
type CredentialChanges = Mapping[str, ScramCredential | None]


def check_changes(user: str, changes: CredentialChanges, stored_mechanisms: Collection[str]) -> None:
    """Validates changes of a user's credentials. Raises UnacceptableCredentialError, ResourceNotFoundError."""
    if not user:
        raise UnacceptableCredentialError("the user name is empty")
    for mechanism, credential in changes.items():
        if credential is None:
            if mechanism not in stored_mechanisms:
                raise ResourceNotFoundError(f"user {user[:100]!r} has no credential for {mechanism}")
        elif not MIN_ITERATIONS <= credential.iterations <= MAX_ITERATIONS:
            raise UnacceptableCredentialError(
                f"{credential.iterations} iterations are not in [{MIN_ITERATIONS}, {MAX_ITERATIONS}]"
            )
