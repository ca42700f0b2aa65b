"""Stands between the connections of clients and the broker's dispatcher, for faults and for `as_version`."""

from collections.abc import Mapping

from kstore.errors import InvalidRequestError, UnsupportedVersionError
from kstore.protocol.api_keys import Api, api_name
from kstore.protocol.messages.api_versions import ApiVersionsResponse
from kstore.server.connections.connection import PENDING, Request
from kstore.server.context import Context
from kstore.server.dispatch import Dispatcher
from kstore.server.responses.respond import respond
from kstore.testing.faults.exchange import Exchange
from kstore.testing.faults.fault import FaultList
from kstore.testing.faults.frames import Frame, decode_response
from kstore.testing.faults.targets import DecodedRequest
from kstore.testing.settings import BROKER_LISTENER


class FaultDispatcher:
    def __init__(self, context: Context, faults: FaultList, release: Mapping[int, range] | None) -> None:
        """`release` has the API versions of the Kafka release that the broker appears as."""
        self._context = context
        self._faults = faults
        self._release = release
        self._broker = Dispatcher(context)
        self._versions = {key: range(lowest, highest + 1) for key, (_, lowest, highest) in context.backend.apis.items()}

    def __call__(self, request: Request) -> Frame:
        if request.connection.listener_name == BROKER_LISTENER:
            return self._broker(request)
        if request.connection in self._faults.unanswered:
            return PENDING  # Kafka reads no request of a connection before it has answered the one before
        if self._release is not None and request.api_version not in self._release.get(request.api_key, ()):
            if request.api_key != Api.API_VERSIONS:
                reason = f"version {request.api_version} is not in the Kafka release that as_version names"
                self._faults.refusals.add(request.api_key, request.client_id, None, reason)
            return _refuse(request, self._release)
        if request.api_version not in self._versions.get(request.api_key, ()):
            return self._broker(request)  # which refuses it
        # An exchange also notes the errors of the response.
        if request.api_key in (Api.FETCH, Api.API_VERSIONS) and not any(
            fault.is_active for fault in self._faults.faults
        ):
            return self._dispatch(request)
        return Exchange(DecodedRequest(self._context, request), self._faults, self._dispatch).begin()

    def _dispatch(self, request: Request) -> Frame:
        frame = self._broker(request)
        if self._release is not None and request.api_key == Api.API_VERSIONS:
            return _limit_api_versions(request, frame, self._release)
        return frame


def _refuse(request: Request, release: Mapping[int, range]) -> Frame:
    """Closes the connection as Kafka does. Only ApiVersions has a response for an unknown version (KIP-511)."""
    if request.api_key != Api.API_VERSIONS:
        name = f"{api_name(request.api_key)} version {request.api_version}"
        raise InvalidRequestError(f"{name} is not in the Kafka release that as_version names")
    own = ApiVersionsResponse.ApiVersion(api_key=Api.API_VERSIONS, max_version=release[Api.API_VERSIONS][-1])
    return respond(request, ApiVersionsResponse(error_code=UnsupportedVersionError.code, api_keys=[own]), version=0)


def _limit_api_versions(request: Request, frame: Frame, release: Mapping[int, range]) -> Frame:
    response = decode_response(request, frame)
    response.api_keys = [each for each in response.api_keys if each.api_key in release]
    for each in response.api_keys:
        each.max_version = min(each.max_version, release[each.api_key][-1])
        if each.api_key != Api.PRODUCE:  # always advertised from version 0 on (KAFKA-18659)
            each.min_version = max(each.min_version, release[each.api_key].start)
    if Api.DESCRIBE_QUORUM not in release:  # a broker with ZooKeeper has no features
        response = ApiVersionsResponse(error_code=response.error_code, api_keys=response.api_keys)
    return respond(request, response)
