"""A store in an S3 bucket, through obstore. Credentials come from the environment, a profile or the machine's role."""

import logging
import os
import ssl
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import timedelta
from enum import Enum, auto
from functools import partial
from itertools import accumulate, batched, pairwise
from typing import TYPE_CHECKING

from obstore import exceptions
from obstore.store import S3Store as Client

from kstore.client.stores.patience import Patience
from kstore.client.stores.s3_errors import SECRETS, explain, kind_of, status_of
from kstore.client.stores.s3_profile import profile_provider
from kstore.client.stores.store import Listed, ObjectStore, Stored, StoreError, SwapConflictError
from kstore.common import late_imports
from kstore.errors import ForkedError

if TYPE_CHECKING:
    from obstore import ObjectMeta, PutMode
    from obstore.store import ClientConfig, S3Config

# These three limit the time in which the store sends nothing. A download on a slow link may take longer.
REQUEST_TIMEOUT = timedelta(seconds=30)
COPY_TIMEOUT = timedelta(minutes=1)
UPLOAD_TIMEOUT = timedelta(minutes=5)
TOTAL_TIMEOUT = timedelta(minutes=15)
# Smaller writes get the short timeout, so that a silent store does not hold up claims for minutes.
LARGE_WRITE_BYTES = 1 << 20
# These retries take less than a second. Brokers repeat failed work themselves, and others use `Patience`.
RETRIES = 3
KEYS_PER_REQUEST = 1000

# obstore's threads do not survive a fork. A call in the child would hang both processes.
_PROCESS_ID = None if late_imports.has_inherited_obstore else os.getpid()

# obstore panics if one of these is not valid in a header, which happens to secrets that were read from a file.
_VARIABLES_IN_HEADERS = (*SECRETS, "AWS_REGION", "AWS_DEFAULT_REGION")
# obstore takes these words for an error if the response to a bulk deletion contains them, even within a key.
_ERROR_WORDS = ("InternalError", "SlowDown")


class Form(Enum):
    """The ways to send a request. Each needs a client of its own."""

    SIGNED = auto()
    # A CRC costs a quarter of the CPU time of a signed payload, which only a connection without TLS needs.
    WITH_CRC = auto()
    WITH_SHA = auto()
    SINGLE_DELETIONS = auto()


_SETTINGS: dict[Form, S3Config] = {
    Form.SIGNED: {},
    Form.WITH_CRC: {"checksum_algorithm": "CRC64NVME", "unsigned_payload": True},
    Form.WITH_SHA: {"checksum_algorithm": "SHA256"},
    Form.SINGLE_DELETIONS: {"disable_bulk_delete": True},
}
# The next form of a write after a refusal with this status.
_FALLBACKS: dict[tuple[Form, str | None], Form] = {
    # Some stores do not know the CRC, or refuse unsigned payloads.
    **{(Form.WITH_CRC, status): Form.SIGNED for status in ("400", "403", "501")},
    # Amazon's Object Lock requires a checksum.
    (Form.SIGNED, "400"): Form.WITH_SHA,
}


class S3Store(ObjectStore):
    def __init__(self, bucket: str, prefix: str, *, endpoint: str | None, region: str | None, is_patient: bool) -> None:
        self.address = f"s3://{bucket}/{prefix}".rstrip("/")
        self.has_tls = not (endpoint or "").lower().startswith("http://")
        self._at_endpoint = f" at {endpoint}" if endpoint else ""
        for name in _VARIABLES_IN_HEADERS:
            if not os.environ.get(name, "").isprintable():
                raise StoreError(f"cannot open {self.address}: {name} contains a line break or a control character")
        self._bucket, self._prefix = bucket, prefix
        self._config, self._provider = _config_of(endpoint, region), profile_provider()
        self._options: ClientConfig = {"allow_http": not self.has_tls, "timeout": TOTAL_TIMEOUT}
        if self.has_tls and (authorities := _read_authorities()):
            self._options["root_certificate"] = authorities
        self._patience = Patience() if is_patient else None
        self._clients: dict[tuple[Form, timedelta], Client] = {}
        self._connecting = threading.Lock()
        # The forms in which the last small write and the last large one have succeeded.
        self._write_forms = {
            REQUEST_TIMEOUT: Form.SIGNED,
            UPLOAD_TIMEOUT: Form.WITH_CRC if self.has_tls else Form.SIGNED,
        }
        self._needs_bare_etag = False
        with self._errors("open", ""):
            self._client = self._connect(Form.SIGNED, REQUEST_TIMEOUT)

    def _connect(self, form: Form, timeout: timedelta) -> Client:
        """Creates a client at its first use, because each one loads the trusted certificates."""
        with self._connecting:
            if (form, timeout) not in self._clients:
                self._clients[form, timeout] = Client(
                    self._bucket,
                    prefix=self._prefix or None,
                    config=self._config | _SETTINGS[form],
                    client_options=self._options | {"read_timeout": timeout},
                    retry_config={"max_retries": RETRIES, "retry_timeout": REQUEST_TIMEOUT},
                    credential_provider=self._provider,
                )
            return self._clients[form, timeout]

    @contextmanager
    def _errors(self, action: str, key: str) -> Iterator[None]:
        if os.getpid() != _PROCESS_ID:
            raise ForkedError(
                f"{self.address} cannot be used after a fork, because the parent process has loaded the S3 client"
                " obstore; start the child with the method 'spawn'"
            )
        try:
            yield
        except (exceptions.BaseError, OSError, ValueError) as error:
            kind, reason = kind_of(str(error)), explain(str(error), action)
            raise kind(f"cannot {action} {self.address}/{key}{self._at_endpoint}: {reason}") from None

    def _request[Result](self, action: str, key: str, send: Callable[[], Result]) -> Result:
        def attempt() -> Result:
            with self._errors(action, key):
                return send()

        return attempt() if self._patience is None else self._patience.run(attempt)

    def stop_retrying(self) -> None:
        if self._patience is not None:
            self._patience.stop()

    # --- reading ---

    def read(self, key: str, max_bytes: int, known_version: str | None = None) -> Stored | None:
        def send() -> Stored | None:
            with _unless_absent():
                try:
                    response = self._client.get(key, options={"if_none_match": known_version} if known_version else {})
                except exceptions.NotModifiedError:
                    return Stored(b"", known_version or "", 0)
                size, version = response.meta["size"], response.meta["e_tag"] or ""
                return Stored(response.bytes().to_bytes() if size <= max_bytes else b"", version, size)
            return None

        return self._request("read", key, send)

    def read_range(self, key: str, position: int, size: int) -> bytes | None:
        return self.read_parts(key, position, [size])[0]

    def read_view(self, key: str, position: int, size: int) -> memoryview | None:
        def send() -> memoryview | None:
            with _unless_absent():
                try:
                    return memoryview(self._client.get_range(key, start=position, length=size or 1))[:size]
                except exceptions.GenericError as error:
                    if status_of(str(error)) != "416":
                        raise
                    return memoryview(b"")
            return None

        return self._request("read", key, send)

    def read_parts(self, key: str, position: int, sizes: Sequence[int]) -> list[bytes | None]:
        if (content := self.read_view(key, position, sum(sizes))) is None:
            return [None] * len(sizes)
        return [bytes(content[start:end]) for start, end in pairwise(accumulate(sizes, initial=0))]

    def list_files(self, folder: str) -> Iterator[Listed]:
        pages: Iterator[Sequence[ObjectMeta]] | None = None
        last_key = None

        def next_page() -> Sequence[ObjectMeta]:
            """A listing cannot continue after an error, so a retry begins a new one."""
            nonlocal pages
            current, pages = (
                pages or self._client.list(folder or None, offset=last_key, chunk_size=KEYS_PER_REQUEST),
                None,
            )
            page, pages = next(current, ()), current
            return page

        while page := self._request("list", folder, next_page):
            last_key = page[-1]["path"]
            for each in page:
                modified_ms = round(1000 * each["last_modified"].timestamp())
                yield Listed(each["path"].removeprefix(f"{folder}/"), each["size"], modified_ms)

    def list_folders(self, folder: str) -> list[str]:
        found = self._request("list", folder, lambda: self._client.list_with_delimiter(folder or None))
        return sorted(each.rpartition("/")[2] for each in found["common_prefixes"])

    # --- writing ---

    def write(self, key: str, content: bytes | bytearray) -> None:
        self._request("write", key, lambda: self._put(key, content, "overwrite"))

    def swap(self, key: str, content: bytes, version: str | None) -> str:
        attempts = 0

        def send() -> str | None:
            nonlocal attempts
            attempts += 1
            with suppress(exceptions.PreconditionError, exceptions.AlreadyExistsError):
                return self._put(key, content, "create") if version is None else self._replace(key, content, version)
            return None

        if (written := self._request("write", key, send)) is not None:
            return written
        # An attempt that got no response may have succeeded.
        if attempts > 1 and (stored := self.read(key, len(content))) is not None and stored.content == content:
            return stored.version
        raise SwapConflictError(f"{self.address}/{key} has changed since it was read")

    def _replace(self, key: str, content: bytes, version: str) -> str:
        """Ceph accepts an ETag only without its quotes. Another store might ignore such a condition, so it is sent only
        after the store has refused the current version."""
        if not self._needs_bare_etag:
            try:
                return self._put(key, content, {"e_tag": version})
            except exceptions.PreconditionError:
                if self._version_of(key) != version:
                    raise
        written = self._put(key, content, {"e_tag": version.strip('"')})
        self._needs_bare_etag = True
        return written

    def _version_of(self, key: str) -> str | None:
        with suppress(FileNotFoundError):
            return self._client.head(key)["e_tag"]
        return None

    def _put(self, key: str, content: bytes | bytearray, mode: PutMode) -> str:
        timeout = REQUEST_TIMEOUT if len(content) < LARGE_WRITE_BYTES else UPLOAD_TIMEOUT
        form = self._write_forms[timeout]
        while True:
            try:
                result = self._connect(form, timeout).put(key, content, mode=mode, use_multipart=False)
            except (exceptions.GenericError, exceptions.PermissionDeniedError) as error:
                fallback = _FALLBACKS.get((form, status_of(str(error))))
                if fallback is None or kind_of(str(error)) is not StoreError:
                    raise
                form = fallback
            else:
                self._write_forms[timeout] = form
                return result["e_tag"] or ""

    def copy(self, key: str, new_key: str) -> bool:
        def send() -> bool:
            with _unless_absent():
                try:
                    self._connect(Form.SIGNED, COPY_TIMEOUT).copy(key, new_key)
                except exceptions.GenericError as error:  # SeaweedFS calls a missing source an invalid argument.
                    if status_of(str(error)) == "400" and self._version_of(key) is None:
                        return False
                    raise
                return True
            return False

        return self._request("write", new_key, send)

    def delete(self, keys: Sequence[str]) -> None:
        def send(some: list[str]) -> None:
            has_word = any(word in key for key in (self._prefix, *some) for word in _ERROR_WORDS)
            self._connect(Form.SINGLE_DELETIONS if has_word else Form.SIGNED, REQUEST_TIMEOUT).delete(some)

        for portion in batched(keys, KEYS_PER_REQUEST):
            self._request("delete", portion[0], partial(send, list(portion)))


def _config_of(endpoint: str | None, region: str | None) -> S3Config:
    """Includes the keys, because a program may change its environment before all clients are created."""
    config: S3Config = {}
    if endpoint:
        config["endpoint"] = config["aws_endpoint_url_s3"] = endpoint
    if region := region or os.environ.get("AWS_REGION"):
        config["region"] = region
    key, secret, token = map(os.environ.get, SECRETS)
    if key and secret:
        config["access_key_id"], config["secret_access_key"] = key, secret
    if token:
        config["session_token"] = token
    return config


def _read_authorities() -> bytes | None:
    """They are trusted in addition to the system's, which may be enough. So a wrong file causes only a warning."""
    if not (path := os.environ.get("AWS_CA_BUNDLE")):
        return None
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(path)
        with open(path, "rb") as file:
            return file.read()
    except OSError as error:
        logging.getLogger(__name__).warning("AWS_CA_BUNDLE=%s is ignored: %s", path, error)
        return None


@contextmanager
def _unless_absent() -> Iterator[None]:
    """Suppresses the error for a missing key."""
    try:
        yield
    except FileNotFoundError as error:
        if "<Code>NoSuchBucket<" in str(error):
            raise
