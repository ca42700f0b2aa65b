"""Turns the arguments of an append into records.

A wrong type raises TypeError, which names the argument and what it accepts. A timestamp that looks like seconds,
microseconds or nanoseconds gives one warning for all encoders that share `warnings_given`.
"""

cimport cython
from cpython.buffer cimport PyObject_CheckBuffer
from libc.stdint cimport int64_t
from posix.time cimport CLOCK_REALTIME

from kstore._native.batches.batch cimport RecordBatch
from kstore._native.batches.builder cimport BatchBuilder, plain_builder
from kstore._native.batches.record cimport Record
from kstore._native.system_clock cimport milliseconds

import sys
import warnings
from collections.abc import Iterable, Mapping

from kstore._native.system_clock import SystemClock
from kstore.common.times import MILLISECOND, timedelta, timestamp_ms_of

# The header with the time from which a queue hands a record out, as decimal milliseconds since 1970.
NOT_BEFORE = "kstore.not_before"
cdef bytes NOT_BEFORE_NAME = NOT_BEFORE.encode()

# As milliseconds these are the first months of 1970. As seconds they are the years 1973 to 2286.
cdef int64_t FIRST_SECOND = 100_000_000
cdef int64_t LAST_SECOND = 10_000_000_000
# As milliseconds this is the year 5138. As microseconds it is 1973.
cdef int64_t FIRST_MICROSECOND = 100_000_000_000_000

# The default of each append, which needs no call to tell that it is empty.
cdef tuple NO_HEADERS = ()


cpdef bytes bytes_of(str name, object data):
    """A key or a value as bytes. A str becomes UTF-8."""
    if data is None or type(data) is bytes:
        return data
    if isinstance(data, str):
        try:
            return str.encode(data)
        except UnicodeEncodeError as error:
            raise ValueError(f"{name} is not valid Unicode at position {error.start}: {data!r:.80}") from None
    if PyObject_CheckBuffer(data):
        return bytes(memoryview(data))
    hint = "; json.dumps makes a str of it" if isinstance(data, (dict, list, int, float)) else ""
    raise TypeError(
        f"{name} must be bytes, str, another object with a buffer, or None, not the {type(data).__name__}"
        f" {data!r:.80}{hint}"
    )


cdef list header_pairs(object headers):
    """Headers as [(name as bytes, bytes or None)]. None if there are no headers."""
    if headers is NO_HEADERS or not headers:
        return None
    cdef list pairs = []
    if type(headers) is dict or (type(headers) not in (list, tuple) and isinstance(headers, Mapping)):
        items = headers.items()
    elif type(headers) in (list, tuple) or isinstance(headers, Iterable):
        items = headers
    else:
        raise headers_error(headers)
    for item in items:
        # A str of two characters would pass as a pair.
        if isinstance(item, str):
            raise headers_error(headers)
        try:
            name, value = item
        except (TypeError, ValueError):
            raise headers_error(headers) from None
        pairs.append((header_name(name), bytes_of("a value in headers", value)))
    return pairs


def delayed_headers(headers, not_before, int64_t now_ms):
    """The headers with NOT_BEFORE at their end. `not_before` is a time, or a timedelta from `now_ms`."""
    if isinstance(not_before, timedelta):
        time_ms = now_ms - (-not_before // MILLISECOND)
    else:
        time_ms = timestamp_ms_of("not_before", not_before)
        is_other_unit = 0 < time_ms < LAST_SECOND <= now_ms // 10 or time_ms >= FIRST_MICROSECOND > now_ms
        if is_other_unit and hasattr(not_before, "__index__"):
            raise ValueError(f"not_before={time_ms} is not in milliseconds since 1970: pass a datetime or a timedelta")
    return [*(header_pairs(headers) or ()), (NOT_BEFORE, str(max(0, time_ms)))]


cdef object headers_error(object headers):
    return TypeError(f"headers must be a mapping or a list of (name, value) pairs, not {headers!r:.80}")


cdef bytes header_name(object name):
    if isinstance(name, str):
        return bytes_of("a name in headers", name)
    try:
        return str(name, "utf-8").encode()
    except (TypeError, UnicodeDecodeError):
        raise TypeError(f"a name in headers must be a str, not {name!r:.80}") from None


cdef object messages_error(object messages):
    return TypeError(
        f"messages must be an iterable of values, Messages or Records, not the {type(messages).__name__}"
        f" {messages!r:.80}; append() takes a single record"
    )


cdef int refuse_frame(object messages) except -1:
    if type(messages) is not list and hasattr(type(messages), "columns"):
        raise TypeError(
            f"messages is a {type(messages).__name__}, which iterates over its columns and not over its rows: pass one"
            " value for each row, such as its JSON"
        )
    return 0


cdef int warn_once(set given, str subject, str text) except -1:
    """The warning names the line of the first caller outside of kstore."""
    cdef int level = 1
    if subject in given:
        return 0
    given.add(subject)
    frame = sys._getframe()
    while frame.f_back is not None and frame.f_globals.get("__name__", "").startswith("kstore."):
        frame = frame.f_back
        level += 1
    warnings.warn(text, stacklevel=level)
    return 0


cdef int import_codec(int compression) except -1:
    """An append must not import, because it may run in a signal handler or at the exit. A refusal decompresses."""
    builder = plain_builder(compression, None)
    builder.add_next(0, None, None, None)
    RecordBatch(builder.build()).check_records()
    return 0


@cython.final
cdef class Encoder:
    def __init__(self, int compression, level, type message_type, set warnings_given not None, clock):
        """`message_type` is the named tuple (value, key, headers, timestamp_ms)."""
        self.clock = None if type(clock) is SystemClock else clock
        self.compression = compression
        self.level = level
        self.message_type = message_type
        self.warnings_given = warnings_given
        if compression:
            import_codec(compression)

    cdef int64_t now_ms(self) except? -1:
        return milliseconds(CLOCK_REALTIME) if self.clock is None else <int64_t>self.clock.now_ms()

    cpdef BatchBuilder new_builder(self):
        return plain_builder(self.compression, self.level)

    cdef int64_t timestamp_of(self, object time, int64_t now_ms) except? -1:
        if time is None:
            return now_ms
        cdef int64_t timestamp
        try:
            timestamp = time if type(time) is int else timestamp_ms_of("timestamp_ms", time)
        except OverflowError:
            timestamp = timestamp_ms_of("timestamp_ms", time)  # It raises an error that names the argument.
        if FIRST_SECOND <= timestamp < LAST_SECOND <= now_ms // 10 and hasattr(time, "__index__"):
            warn_once(
                self.warnings_given,
                "seconds",
                f"timestamp_ms={timestamp} is a time in 1970, so retention by time deletes the record at once: pass"
                " milliseconds instead of seconds, or a datetime",
            )
        elif timestamp >= FIRST_MICROSECOND > now_ms and hasattr(time, "__index__"):
            warn_once(
                self.warnings_given,
                "microseconds",
                f"timestamp_ms={timestamp} is thousands of years ahead, so retention by time never deletes the record:"
                " pass milliseconds instead of microseconds or nanoseconds, or a datetime",
            )
        return timestamp

    cdef int check_delay(self, list pairs, int64_t timestamp, int64_t now_ms) except -1:
        """Raises ValueError for a delayed job that retention may delete before it is due."""
        for name, value in pairs:
            if name == NOT_BEFORE_NAME and value is not None and value.isdigit() and self.retention_ms is not None:
                time_ms, retention_ms = int(value[:20]), self.retention_ms()
                if time_ms > now_ms and 0 <= retention_ms < time_ms - timestamp:
                    raise ValueError(
                        f"not_before is {time_ms - timestamp} ms after the record's timestamp, so retention_ms="
                        f"{retention_ms} could delete the job before it is due: raise retention_ms, or use another log"
                    )
        return 0

    cdef int add(self, BatchBuilder builder, value, key, headers, time, int64_t now_ms) except -1:
        cdef int64_t timestamp = self.timestamp_of(time, now_ms)
        cdef list pairs = header_pairs(headers)
        if pairs is not None:
            self.check_delay(pairs, timestamp, now_ms)
        return builder.add_next(timestamp, bytes_of("key", key), bytes_of("value", value), pairs)

    def encode_all(self, messages, int64_t now_ms):
        """A builder with all values, messages and Records of an iterable."""
        cdef BatchBuilder builder = self.new_builder()
        cdef Record record
        cdef bint is_mapping = isinstance(messages, Mapping)
        if isinstance(messages, (str, bytes, bytearray, self.message_type)) and messages:
            raise messages_error(messages)
        refuse_frame(messages)
        try:
            iterator = iter(messages)
        except TypeError:
            raise messages_error(messages) from None
        for message in iterator:
            if type(message) is bytes:
                builder.add_next(now_ms, None, message, None)
            elif type(message) is Record:
                record = <Record>message
                builder.append(record.timestamp, record.key, record.value, record.headers)
            elif isinstance(message, self.message_type):
                value, key, headers, time = message
                self.add(builder, value, key, headers, time, now_ms)
            elif is_mapping and isinstance(message, str):
                raise messages_error(messages)
            elif isinstance(message, tuple):
                raise TypeError(f"messages has the tuple {message!r:.80}: use kstore.Message(value, key=key)")
            else:
                builder.add_next(now_ms, None, bytes_of("a value in messages", message), None)
        return builder
