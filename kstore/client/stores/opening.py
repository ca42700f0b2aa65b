"""Finds the store of an address: `file:///path` or `s3://bucket/prefix`."""

import os
import re
from ipaddress import ip_address
from urllib.parse import unquote

from kstore.client.stores.directory import DirectoryStore
from kstore.client.stores.store import Store, StoreError
from kstore.extras import how_to_install

_ENDPOINT_VARIABLES = ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT")


def without_secrets(address: str) -> str:
    """The address for a message. People put keys before the host, or into a query."""
    if address.startswith("file:"):
        return address
    return re.sub(r"[?#].*", "?(hidden)", re.sub(r"^(\w+://)?.*@", r"\1(hidden)@", address, flags=re.S), flags=re.S)


def open_store(address: str, *, endpoint: str | None = None, region: str | None = None) -> Store:
    """Sends no request. Raises StoreError if the address cannot be used."""
    if address.startswith("file:///") and "\0" not in unquote(address):
        return DirectoryStore(os.path.normpath(unquote(address.removeprefix("file://"))))
    shown = without_secrets(address)
    found = re.fullmatch(r"s3://([A-Za-z0-9._-]+)(/.*)?", address)
    if found is None or shown != address:
        raise StoreError(f"{shown!r} is not the address of a store, such as s3://bucket/prefix or file:///path")
    endpoint = endpoint or next(filter(None, map(os.environ.get, _ENDPOINT_VARIABLES)), None)
    if endpoint and not _is_endpoint(endpoint):
        raise StoreError(f"the endpoint {without_secrets(endpoint)!r} of {address} is not like https://host:port")
    if region and not re.fullmatch(r"[A-Za-z0-9_-]+", region):
        raise StoreError(f"the region {region!r} of {address} is not like us-east-1")
    try:
        from kstore.client.stores.s3 import S3Store
    except ImportError:
        raise StoreError(f"{address} needs the package obstore: {how_to_install('s3', 'obstore')}") from None
    return S3Store(found[1], (found[2] or "").strip("/"), endpoint=endpoint and endpoint.rstrip("/"), region=region)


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
