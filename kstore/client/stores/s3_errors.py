"""Turns the text of an error from obstore into a StoreError that says what to do, and contains no secrets."""

import html
import os
import re
from contextlib import suppress

from kstore.client.stores.store import NoResponseError, StoreBusyError, StoreError, StoreFullError

MAX_REASON_LENGTH = 400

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
    "InvalidObjectState": "move the object back from its offline storage class",
}
SECRETS = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")


def status_of(message: str) -> str | None:
    found = re.search(r"status code: (\d{3})", message)
    return found[1] if found else None


def _code_of(message: str) -> str:
    found = re.search(r"(?:<Code>|\(code: )([\w.]{1,64})", message)
    return found[1] if found else ""


def kind_of(message: str) -> type[StoreError]:
    status, code = status_of(message), _code_of(message)
    # Stores with quotas have codes of their own, such as XMinioAdminBucketQuotaExceeded.
    if status == "507" or code.endswith(("QuotaExceeded", "StorageFull")):
        return StoreFullError
    if status == "429" or re.search("SlowDown|Throttl|InternalError|ServiceUnavailable|RequestTimeout", code):
        return StoreBusyError
    # A proxy sends these statuses for a wrong address too.
    if status in ("408", "500", "502", "503", "504") or (status is None and "HTTP error" in message):
        return NoResponseError
    return StoreError


def explain(message: str, action: str) -> str:
    if "/latest/api/token" in message or "/latest/meta-data" in message:
        return "there are no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the machine a role"
    if status_of(message) or _code_of(message):
        return _explain_response(message, action)
    if fault := re.search(r"InvalidCertificate\(\s*(\w+)", message):
        advice = "; to trust a private authority, name its PEM file in SSL_CERT_FILE"
        return f"the store's certificate is refused ({fault[1]}){advice if fault[1] == 'UnknownIssuer' else ''}"
    reason = re.sub(r"\?\S+", "", message.partition("\n")[0].rpartition(" - ")[2])
    with suppress(IndexError):
        reason += ": " + re.findall(r'message: "([^"\n,]+)', message)[-1]
    return _cleaned(reason)


def _explain_response(message: str, action: str) -> str:
    """Quotes only the store's own message, because the rest of the body may repeat the request with its token."""
    status, code = status_of(message), _code_of(message)
    found = re.search(r"<Message>([^<]*)</Message>|failed for key [^\n]*?: ([^\n]*) \(code: ", message)
    said = _cleaned(html.unescape(found[1] or found[2] or "")) if found else ""
    advice = _ADVICE.get(code)
    if advice is None and kind_of(message) is StoreError and (status == "403" or code == "AccessDenied"):
        is_about_key = re.search(r"\bkms:|\bKMS\b", f"{code} {said}")
        advice = "check the bucket's KMS key" if is_about_key else f"the credentials need {_PERMISSIONS[action]}"
    response = " ".join(filter(None, ["the store responds with", status, code, said and f"({said})"]))
    return f"{response}; {advice}" if advice else response


def _cleaned(text: str) -> str:
    """The credentials of a role or a profile are not known here, so they are recognized by their form."""
    for secret in filter(None, map(os.environ.get, SECRETS)):
        text = text.replace(secret, "(hidden)")
    text = re.sub(
        r"\b(?:AKIA|ASIA)\w{16}|[A-Za-z0-9+/=%]{100,}|\beyJ\S+|(?:Credential|Signature)=\S+", "(hidden)", text
    )
    return "".join(filter(str.isprintable, " ".join(text.split())))[:MAX_REASON_LENGTH]
