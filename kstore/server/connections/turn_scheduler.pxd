from kstore.server.connections.turn_cost cimport TurnCost


cdef class TurnEnd:
    cpdef end_turn(self)


cdef class TurnTaker:
    cdef TurnCost cost
    # True while the connection is in `TurnScheduler.waiting`.
    cdef readonly bint waits_for_turn
    # True while the connection is in `TurnScheduler.senders`.
    cdef bint has_deferred_responses

    cdef int handle_and_send(self, long long deadline) except -1
    cdef int take_queued_turn(self) except -1
    cdef int send_deferred_responses(self) except -1
    cdef int choose_next_step(self) except -1
    cdef bint has_much_to_send(self) noexcept
    cdef int next_api_key(self) noexcept


cdef class TurnScheduler:
    cdef object loop
    cdef object end_turn
    # The owner of `end_turn` if that is native, else None.
    cdef TurnEnd native_end
    cdef public long long budget_ns
    # Turns that are running now, one inside the other.
    cdef int running
    # During a common turn, connections only handle requests, and only until `deadline`.
    cdef bint is_in_common_turn
    cdef long long deadline

    # Connections with deferred responses.
    cdef list senders
    # Empty lists for the next ones (`take_spare`).
    cdef list spares
    cdef bint is_sending_scheduled

    # Connections that wait for their turn, the oldest first.
    cdef list waiting
    # The turns that were given from the head of that queue.
    cdef long long served
    cdef bint is_serving_scheduled
    # True from a turn that has used up its budget until no connection waits.
    cdef bint is_behind

    cdef int run_solo_turn(self, TurnTaker connection) except -1
    cdef void begin_common_turn(self) noexcept
    cdef int finish_common_turn(self) except -1
    cdef int call_end_turn(self) except -1

    cdef int defer_responses(self, TurnTaker connection) except -1
    cdef int schedule_sending(self) except -1
    cpdef send_deferred(self)

    cdef int enqueue(self, TurnTaker connection, bint is_late) except -1
    cdef int serve_records(self) except -1
    cdef int serve_cheapest(self) except -1
    cdef int serve_oldest(self) except -1
    cdef Py_ssize_t find_records(self, Py_ssize_t first) noexcept
    cdef Py_ssize_t find_cheapest(self) noexcept
    cdef long long cost_ns(self, Py_ssize_t index) noexcept
    cdef long long cautious_cost_ns(self, Py_ssize_t index) noexcept
    cdef int give_turn(self, Py_ssize_t index) except -1

    cdef int check_invariants(self, TurnTaker connection) except -1
