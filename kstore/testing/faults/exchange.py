"""Passes one request to the broker, carries out its fault if it has one, and notes the errors of the response.

The broker's handler gets a copy of the request, and its response comes back here before it is sent. Later requests of
the connection are never handled before a delayed one.
"""

from collections.abc import Callable

from kstore.errors import InvalidRequestError, error_of
from kstore.protocol.api_keys import Api
from kstore.protocol.error_responses.targets import Target
from kstore.protocol.messages import schema
from kstore.protocol.schema import Message
from kstore.replica.refused_batches import unknown_topic
from kstore.server.connections.connection import PENDING, Request
from kstore.server.handlers.produce import note_refusal
from kstore.server.responses.respond import respond
from kstore.testing.faults.fault import DELAY, ERROR, NO_ANSWER, WRONG_CHECKSUM, Fault, FaultList
from kstore.testing.faults.frames import Frame, decode_response
from kstore.testing.faults.targets import DecodedRequest


class Exchange:
    def __init__(self, request: DecodedRequest, faults: FaultList, dispatch: Callable[[Request], Frame]) -> None:
        self._request = request
        self._faults = faults
        self._dispatch = dispatch
        self._connection = request.header.connection
        self._copy: Request | None = None
        # A response that is ready within `begin` is its result. A later one completes the request.
        self._response: Frame = PENDING
        self._is_pending = False

    def begin(self) -> Frame:
        """Handles the request with the fault that is due. Returns and raises as a handler does."""
        fault = self._faults.take(self._request, self._matches)
        if fault is None:
            self._work(self._send)
        else:
            self._faults.unfinished.add(self._request.header)
            self._carry_out(fault)
        self._is_pending = self._response is PENDING
        self._request.header.on_gone = self._on_gone if self._is_pending else None
        return self._response

    def _matches(self, fault: Fault) -> bool:
        if fault.action.kind == WRONG_CHECKSUM:
            return False  # it depends on the response
        if fault.action.kind == ERROR:
            return self._whole_request_error(fault) is not None or bool(self._targets_of(fault))
        return not fault.selector.names_targets or bool(self._targets_of(fault))

    def _targets_of(self, fault: Fault) -> list[Target]:
        return [each for each in self._request.targets if fault.selector.has_target(each.topic, each.partition)]

    # --- the broker's work ---

    def _work(self, on_response: Callable[[Frame], object], body: Message | None = None) -> None:
        """Lets the broker handle the request, or `body` in its place."""
        header = self._request.header
        data = self._request.data if body is None else body.encode(header.api_version)
        copy = self._copy = header.with_body(data, on_response)
        try:
            frame = self._dispatch(copy)
        except InvalidRequestError as error:
            self._faults.refusals.add(header.api_key, header.client_id, None, str(error))
            self._connection.close(str(error))
            return
        if frame is not PENDING:
            copy.complete(frame)

    def _instead_of_response(self, fault: Fault, effect: Callable[[], None]) -> None:
        if fault.action.after_work:
            self._work(lambda _frame: effect())
        else:
            effect()

    def _on_gone(self) -> None:
        self._faults.unfinished.discard(self._request.header)
        self._faults.unanswered.discard(self._connection)
        if self._copy is not None and self._copy.on_gone is not None:
            self._copy.on_gone()

    def _send(self, frame: Frame) -> None:
        header = self._request.header
        self._faults.unfinished.discard(header)
        if self._connection.closed:
            return
        if header.api_key == Api.FETCH:
            from kstore.testing.faults.wrong_checksum import with_wrong_checksum

            frame = with_wrong_checksum(self._request, self._faults, frame)
        elif frame is not None and header.api_key != Api.API_VERSIONS:
            names = self._request.context.topics.image.topic_names
            self._faults.refusals.add_response(header.api_key, header.client_id, decode_response(header, frame), names)
        self._copy = None
        if self._is_pending:
            header.complete(frame)
        else:
            self._response = frame

    # --- faults ---

    def _carry_out(self, fault: Fault) -> None:
        action, call_later = fault.action, self._request.context.loop.call_later
        if action.kind == ERROR:
            self._fail(fault)
        elif action.kind == DELAY and action.after_work:
            self._work(lambda frame: call_later(action.delay_s, self._send, frame))
        elif action.kind == DELAY:
            self._connection.mute()
            call_later(action.delay_s, self._work_late)
        elif action.kind == NO_ANSWER:
            self._faults.unanswered.add(self._connection)
            self._instead_of_response(fault, lambda: None)
        else:
            self._instead_of_response(fault, self._connection.close)

    def _work_late(self) -> None:
        if not self._connection.closed:
            self._connection.unmute()
            self._work(self._send)
            self._request.context.effects.end_turn()

    def _whole_request_error(self, fault: Fault) -> Message | None:
        if fault.selector.names_targets:
            return None
        from kstore.protocol.error_responses.building import whole_request_error

        return whole_request_error(self._request.body, self._request.header.api_version, fault.action.error_code)

    def _fail(self, fault: Fault) -> None:
        """Gives the error to the selected targets. The broker handles the others."""
        request, header = self._request, self._request.header
        whole = self._whole_request_error(fault)
        targets = self._targets_of(fault) if whole is None else []
        if header.api_key == Api.PRODUCE and not fault.action.after_work:
            self._refuse_batches(targets, fault.action.error_code)

        def send(response: Message) -> None:
            if header.api_key == Api.PRODUCE and request.body.acks == 0:
                self._connection.close()  # as Kafka does, because there is no response
                return
            for target in targets:
                from kstore.protocol.error_responses.building import add_error

                add_error(response, target, fault.action.error_code)
            self._send(respond(header, response))

        empty = schema(header.api_key)[1]()
        # Fetch and Metadata have more than results in their responses: the session, and the brokers.
        if whole is not None or (
            len(targets) == len(request.targets) and header.api_key not in (Api.FETCH, Api.METADATA)
        ):
            self._instead_of_response(fault, lambda: send(whole or empty))
            return
        if header.api_key == Api.FETCH:
            request.body.max_wait_ms = 0  # its partitions stay, because the session must not lose them
        elif not fault.action.after_work:
            for target in targets:
                request.remove(target)
        self._work(lambda frame: send(empty if frame is None else decode_response(header, frame)), request.body)

    def _refuse_batches(self, targets: list[Target], error_code: int) -> None:
        """Makes later batches of the producer wait, as after a refusal by the broker itself."""
        error = error_of(error_code, "injected by a fault")
        for target in targets:
            topic = target.topic or unknown_topic(target.elements[0].topic_id)
            assert target.partition is not None
            records = target.elements[-1].records or b""
            note_refusal(self._request.context, topic, records, (target.partition, 0, len(records)), error)
