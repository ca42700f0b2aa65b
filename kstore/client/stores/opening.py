"""Finds the store of an address: `file:///path` or `s3://bucket/prefix`."""

import os
import re
from ipaddress import ip_address
from urllib.parse import unquote

from kstore.client.stores.directory import DirectoryStore
from kstore.client.stores.store import ObjectStore, StoreError
from kstore.common.extras import how_to_install

_ENDPOINT_VARIABLES = ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT")


def without_secrets(address: str) -> str:
    """The address for a message. People put keys before the host, or into a query."""
    if address.startswith("file:"):
        return address
    return re.sub(r"[?#].*", "?(hidden)", re.sub(r"^(\w+://)?.*@", r"\1(hidden)@", address, flags=re.S), flags=re.S)


def open_store(
    address: str, *, endpoint: str | None = None, region: str | None = None, is_patient: bool = False
) -> ObjectStore:
    """Sends no request. A patient store waits for the end of a short outage. Raises StoreError."""
    if _is_directory(address):
        return DirectoryStore(os.path.normpath(unquote(address.removeprefix("file://"))))
    endpoint = endpoint or next(filter(None, map(os.environ.get, _ENDPOINT_VARIABLES)), None)
    check_address(address, endpoint, region)
    try:
        from kstore.client.stores.s3 import S3Store
    except ImportError:
        raise StoreError(f"{address} needs the package obstore: {how_to_install('s3', 'obstore')}") from None
    bucket, _, prefix = address.removeprefix("s3://").partition("/")
    return S3Store(
        bucket, prefix.strip("/"), endpoint=endpoint and endpoint.rstrip("/"), region=region, is_patient=is_patient
    )


def check_address(address: str, endpoint: str | None, region: str | None) -> None:
    """Raises StoreError if one of them has the wrong form."""
    if _is_directory(address):
        return
    shown = without_secrets(address)
    found = re.fullmatch(r"s3://[A-Za-z0-9._-]+(?:/+(.*?)/*)?", address)
    if found is None or shown != address or (found[1] and {"", ".", ".."} & set(found[1].split("/"))):
        raise StoreError(f"{shown!r} is not the address of a store, such as s3://bucket/prefix or file:///path")
    if endpoint and not _is_endpoint(endpoint):
        raise StoreError(f"the endpoint {without_secrets(endpoint)!r} of {address} is not like https://host:port")
    if region and not re.fullmatch(r"[A-Za-z0-9_-]+", region):
        raise StoreError(f"the region {region!r} of {address} is not like us-east-1")


def _is_directory(address: str) -> bool:
    return address.startswith("file:///") and "\0" not in unquote(address)


def _is_endpoint(text: str) -> bool:
    """obstore panics at its first request if the port or the IP address is invalid."""
    found = re.fullmatch(r"https?://([\w.-]+|\[[\w.]*:[\w:.]+\])(?::(\d{1,5}))?(/[\w./-]*)?", text, re.ASCII)
    if found is None or int(found[2] or 0) > 0xFFFF:
        return False
    if found[1].startswith("[") or found[1].rstrip(".").rpartition(".")[2].isdecimal():
        try:
            ip_address(found[1].strip("[]"))
        except ValueError:
            return False
    return True
