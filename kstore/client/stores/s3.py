"""A store in an S3 bucket, through obstore. Credentials come from the environment or from the machine's role."""

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import timedelta
from typing import TYPE_CHECKING

from obstore import exceptions
from obstore.store import S3Store as Client

from kstore.client.stores.store import Listed, Store, Stored, StoreError, StoreFullError, SwapConflictError
from kstore.errors import ForkedError

if TYPE_CHECKING:
    from obstore import PutMode
    from obstore.store import S3Config

REQUEST_TIMEOUT = timedelta(seconds=30)
UPLOAD_TIMEOUT = timedelta(minutes=5)
# Smaller writes get the short timeout, so that a silent store does not hold up claims for minutes.
LARGE_WRITE_BYTES = 1 << 20
# Brokers repeat failed work themselves, and a person wants to hear of a wrong address soon.
RETRIES = 3
KEYS_PER_REQUEST = 1000

# obstore's threads do not survive a fork. A call in the child would hang both processes.
_PROCESS_ID = os.getpid()

_PERMISSIONS = {
    "read": "s3:GetObject and s3:ListBucket",
    "write": "s3:PutObject and s3:GetObject",
    "delete": "s3:DeleteObject",
    "list": "s3:ListBucket",
}
_ADVICE = {
    "InvalidAccessKeyId": "check AWS_ACCESS_KEY_ID",
    "SignatureDoesNotMatch": "check AWS_SECRET_ACCESS_KEY",
    "ExpiredToken": "renew AWS_SESSION_TOKEN",
    "InvalidToken": "check AWS_SESSION_TOKEN",
    "InvalidTokenId": "check AWS_SESSION_TOKEN",
    "NoSuchBucket": "the bucket does not exist",
    "AuthorizationHeaderMalformed": "check the region",
    "RequestTimeTooSkewed": "check this machine's clock",
}
_SECRETS = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")
# obstore panics if one of these is not valid in a header, which happens to secrets that were read from a file.
_VARIABLES_IN_HEADERS = (*_SECRETS, "AWS_REGION", "AWS_DEFAULT_REGION")


class S3Store(Store):
    def __init__(self, bucket: str, prefix: str, *, endpoint: str | None, region: str | None) -> None:
        self.address = f"s3://{bucket}/{prefix}".rstrip("/")
        self.has_tls = not (endpoint or "").lower().startswith("http://")
        self._at_endpoint = f" at {endpoint}" if endpoint else ""
        for name in _VARIABLES_IN_HEADERS:
            if not os.environ.get(name, "").isprintable():
                raise StoreError(f"cannot open {self.address}: {name} contains a line break or a control character")
        plain: S3Config = {}
        if endpoint:
            plain["endpoint"] = plain["aws_endpoint_url_s3"] = endpoint
        if region:
            plain["region"] = region
        # A CRC costs a quarter of the CPU time of a signed payload, which only a connection without TLS needs.
        cheap: S3Config = {**plain, "checksum_algorithm": "CRC64NVME", "unsigned_payload": True}

        def connect(config: "S3Config", timeout: timedelta) -> Client:
            return Client(
                bucket,
                prefix=prefix or None,
                config=config,
                client_options={"allow_http": not self.has_tls, "timeout": timeout},
                retry_config={"max_retries": RETRIES, "retry_timeout": REQUEST_TIMEOUT},
            )

        with self._errors("open", ""):
            self._client = connect(plain, REQUEST_TIMEOUT)
            self._signing_uploader = connect(plain, UPLOAD_TIMEOUT)
            self._uploader = connect(cheap, UPLOAD_TIMEOUT) if self.has_tls else self._signing_uploader

    @contextmanager
    def _errors(self, action: str, key: str, *, is_swap: bool = False) -> Iterator[None]:
        if os.getpid() != _PROCESS_ID:
            raise ForkedError(
                f"{self.address} cannot be used after a fork, because the parent process has used S3; start the child"
                " with the method 'spawn'"
            )
        try:
            yield
        except (exceptions.BaseError, OSError, ValueError) as error:
            if is_swap and isinstance(error, exceptions.PreconditionError | exceptions.AlreadyExistsError):
                raise SwapConflictError(f"{self.address}/{key} has changed since it was read") from None
            reason = _explain(str(error), action)
            kind = StoreFullError if _is_full(str(error)) else StoreError
            raise kind(f"cannot {action} {self.address}/{key}{self._at_endpoint}: {reason}") from None

    def read(self, key: str, max_bytes: int) -> Stored | None:
        with self._errors("read", key), _unless_absent():
            response = self._client.get(key)
            size, version = response.meta["size"], response.meta["e_tag"] or ""
            return Stored(response.bytes().to_bytes() if size <= max_bytes else b"", version, size)
        return None

    def read_range(self, key: str, position: int, size: int) -> bytes | None:
        with self._errors("read", key), _unless_absent():
            try:
                return self._client.get_range(key, start=position, length=size or 1).to_bytes()[:size]
            except exceptions.GenericError as error:
                if _status_of(str(error)) != "416":
                    raise
                return b""
        return None

    def write(self, key: str, content: bytes) -> None:
        self._put(key, content, "overwrite")

    def swap(self, key: str, content: bytes, version: str | None) -> None:
        self._put(key, content, "create" if version is None else {"e_tag": version})

    def _put(self, key: str, content: bytes, mode: "PutMode") -> None:
        client = self._client if len(content) < LARGE_WRITE_BYTES else self._uploader
        with self._errors("write", key, is_swap=mode != "overwrite"):
            try:
                client.put(key, content, mode=mode, use_multipart=False)
            except (exceptions.GenericError, exceptions.PermissionDeniedError) as error:
                is_signed = client is self._client or client is self._signing_uploader
                if is_signed or _status_of(str(error)) not in ("400", "403", "501"):
                    raise
                # Some stores do not know the CRC, or refuse unsigned payloads.
                self._signing_uploader.put(key, content, mode=mode, use_multipart=False)
                self._uploader = self._signing_uploader

    def copy(self, key: str, new_key: str) -> bool:
        with self._errors("write", new_key), _unless_absent():
            self._signing_uploader.copy(key, new_key)
            return True
        return False

    def delete(self, keys: Sequence[str]) -> None:
        for first in range(0, len(keys), KEYS_PER_REQUEST):
            with self._errors("delete", keys[first]):
                self._client.delete(list(keys[first : first + KEYS_PER_REQUEST]))

    def list_files(self, folder: str) -> Iterator[Listed]:
        with self._errors("list", folder):
            for page in self._client.list(folder or None, chunk_size=KEYS_PER_REQUEST):
                yield from (Listed(each["path"].removeprefix(f"{folder}/"), each["size"]) for each in page)

    def list_folders(self, folder: str) -> list[str]:
        with self._errors("list", folder):
            found = self._client.list_with_delimiter(folder or None)["common_prefixes"]
        return sorted(each.rpartition("/")[2] for each in found)


@contextmanager
def _unless_absent() -> Iterator[None]:
    """Suppresses the error for a missing key."""
    try:
        yield
    except FileNotFoundError as error:
        if "<Code>NoSuchBucket<" in str(error):
            raise


def _status_of(message: str) -> str | None:
    found = re.search(r"status code: (\d{3})", message)
    return found[1] if found else None


def _is_full(message: str) -> bool:
    """Stores with quotas have codes of their own, such as XMinioAdminBucketQuotaExceeded."""
    return _status_of(message) == "507" or re.search(r"<Code>\w*(QuotaExceeded|StorageFull)<", message) is not None


def _explain(message: str, action: str) -> str:
    """Leaves out the body of the response, because it may quote the request with its token."""
    status, found = _status_of(message), re.search(r"(?:<Code>|\(code: )(\w{1,64})", message)
    code = found[1] if found else ""
    if "/latest/api/token" in message or "/latest/meta-data" in message:
        return "there are no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the machine a role"
    if status or code:
        advice = _ADVICE.get(code)
        if advice is None and not _is_full(message) and (status == "403" or code == "AccessDenied"):
            advice = f"the credentials need {_PERMISSIONS[action]}"
        return " ".join(filter(None, ["the store responds with", status, code])) + (f"; {advice}" if advice else "")
    if fault := re.search(r"InvalidCertificate\(\s*(\w+)", message):
        advice = "; to trust a private authority, name its PEM file in SSL_CERT_FILE"
        return f"the store's certificate is refused ({fault[1]}){advice if fault[1] == 'UnknownIssuer' else ''}"
    reason = re.sub(r"\?\S+", "", message.partition("\n")[0].rpartition(" - ")[2])
    with suppress(IndexError):
        reason += ": " + re.findall(r'message: "([^"\n,]+)', message)[-1]
    for secret in filter(None, map(os.environ.get, _SECRETS)):
        reason = reason.replace(secret, "(hidden)")
    return reason[:300]
