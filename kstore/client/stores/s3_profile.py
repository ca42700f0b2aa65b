"""The credentials of the profile in AWS_PROFILE. obstore needs boto3 to read the files in ~/.aws."""

import logging
import os
from datetime import timedelta
from typing import TYPE_CHECKING

from kstore.client.stores.store import StoreError

if TYPE_CHECKING:
    from obstore.auth.boto3 import Boto3CredentialProvider

# boto3 returns no temporary credentials that expire within this time.
LIFETIME = timedelta(minutes=10)


def profile_provider() -> Boto3CredentialProvider | None:
    """None if the credentials come from the environment, or from the machine's role. Raises StoreError."""
    profile = os.environ.get("AWS_PROFILE")
    if not profile or os.environ.get("AWS_ACCESS_KEY_ID"):
        return None
    try:
        from obstore.auth.boto3 import Boto3CredentialProvider
    except ImportError:
        logging.getLogger(__name__).warning("AWS_PROFILE=%s is ignored, because boto3 is not installed", profile)
        return None
    try:
        return Boto3CredentialProvider(ttl=LIFETIME)
    except Exception as error:  # Each source of credentials has errors of its own.
        raise StoreError(f"AWS_PROFILE={profile} provides no credentials: {error}") from None
