"""Release 0.6 defined the broker's errors here, so its pickles and programs may still use this name."""

from kstore.errors import *  # noqa: F403
