"""Shares the time of the event loop between connections.

A *turn* handles the requests that have arrived together, within a budget of time. There are two kinds:

- A connection that is the only ready one has a *solo turn*, in which it sends its responses itself.
- Connections that are ready together have a *common turn*. Their responses are *deferred* to the end of that turn, so a
  client that waits for several of them is woken once.

A turn of one connection often completes requests of others: a produce wakes the fetches that wait for its records.
`end_turn` finds them, and their responses are deferred too. Outside of a turn, a callback of the event loop sends them.

Connections for which a turn has no time left wait in a queue, and the sockets are polled again after long turns of that
queue. These turns alternate between the cheapest connections and the oldest. So a producer waits for about one
expensive request, however many clients send one, and each of those clients gets its turn.

A crowd of cheap requests, such as Metadata, may cost less each than one Produce. So while the oldest connection waits
with another API, connections with Produce or Fetch also have turns of their own (`serve_records`).
"""

cimport cython
from cpython.list cimport PyList_GET_ITEM

from kstore._native.codec.produce_fetch cimport FETCH_KEY, PRODUCE_KEY
from kstore._native.lists cimport keep_spare, push, take, take_spare
from kstore._native.system_clock cimport now_ns
from kstore.server.connections.turn_cost cimport estimate_ns, unknown_cost

cdef enum:
    # The time for the requests of a common turn, and again for its large responses.
    TURN_BUDGET_NS = 1000 * 1000
    # A solo turn has so many budgets, because no other connection is known to wait.
    SOLO_BUDGETS = 4


cdef class TurnEnd:
    """The work at the end of a turn, for native code."""

    cpdef end_turn(self):
        raise NotImplementedError


cdef class TurnTaker:
    """The part of a connection that the scheduler knows. The scheduler may call a connection that is already closed."""

    def __cinit__(self):
        self.cost = unknown_cost()

    cdef int handle_and_send(self, long long deadline) except -1:
        """The work of a solo turn."""
        raise NotImplementedError

    cdef int take_queued_turn(self) except -1:
        """The connection's part in the common turn that it has waited for."""
        raise NotImplementedError

    cdef int send_deferred_responses(self) except -1:
        """Sends the responses, and chooses the next step."""
        raise NotImplementedError

    cdef int choose_next_step(self) except -1:
        """Decides how the connection continues after it has sent its responses."""
        raise NotImplementedError

    cdef bint has_much_to_send(self) noexcept:
        """True if sending the responses may take long."""
        return False

    cdef int next_api_key(self) noexcept:
        """The API that the next request probably has."""
        return self.cost.last_api_key


cdef int close_failed(object connection, object error) except -1:
    """A response may be lost, and the client would wait for it for ever."""
    connection.close(f"internal error: {error!r}")
    return 0


@cython.final
cdef class TurnScheduler:
    """Runs the turns of all connections of one event loop."""

    def __cinit__(self, *, loop, end_turn):
        self.loop = loop
        self.end_turn = end_turn
        owner = getattr(end_turn, "__self__", None)
        self.native_end = owner if isinstance(owner, TurnEnd) else None
        self.budget_ns = TURN_BUDGET_NS
        self.senders, self.spares = [], []
        self.waiting = []

    @property
    def has_work(self):
        """True while a connection waits for its turn, or a response to be sent."""
        return bool(self.waiting or self.senders)

    def place_in_queue(self):
        """A place behind all connections that wait now, for work that is not a connection."""
        return self.served + len(self.waiting)

    def has_reached(self, long long place):
        return self.served >= place or not self.waiting

    # Turns

    cdef int run_solo_turn(self, TurnTaker connection) except -1:
        self.running += 1
        try:
            connection.handle_and_send(now_ns() + SOLO_BUDGETS * self.budget_ns)
            self.call_end_turn()
        except BaseException:
            # The responses that this turn completed still have to be sent.
            if self.senders:
                self.schedule_sending()
            raise
        finally:
            self.running -= 1
        connection.choose_next_step()
        if self.running == 0 and self.senders:
            self.send_deferred()
        return 0

    cdef void begin_common_turn(self) noexcept:
        """Until `finish_common_turn`, connections handle requests and send nothing."""
        self.is_in_common_turn = True
        self.deadline = now_ns() + self.budget_ns
        self.running += 1

    cdef int finish_common_turn(self) except -1:
        """Ends the common turn, and sends the responses of all its connections."""
        self.is_in_common_turn = False
        try:
            self.call_end_turn()
        finally:
            self.running -= 1
            if self.senders:
                self.send_deferred()
        return 0

    cdef int call_end_turn(self) except -1:
        if self.native_end is None:
            self.end_turn()
        else:
            self.native_end.end_turn()
        return 0

    # Deferred responses

    cdef int defer_responses(self, TurnTaker connection) except -1:
        """Lets the connection send its responses after the current turn, or soon if there is none."""
        if not connection.has_deferred_responses:
            connection.has_deferred_responses = True
            push(self.senders, connection)
            if self.running == 0:
                self.schedule_sending()
        return 0

    cdef int schedule_sending(self) except -1:
        if not self.is_sending_scheduled:
            self.is_sending_scheduled = True
            self.loop.call_soon(self.send_deferred)
        return 0

    cpdef send_deferred(self):
        """Sends the deferred responses. Large ones wait in the queue if the budget is used up.

        Requests that complete meanwhile are left for the next callback, so that the event loop is not held up.
        """
        cdef list connections = self.senders
        cdef TurnTaker connection
        cdef Py_ssize_t done = 0
        cdef long long began, now = now_ns(), deadline = now + self.budget_ns
        self.is_sending_scheduled = False
        self.senders = take_spare(self.spares)
        self.running += 1
        try:
            while done < len(connections):
                connection, done = <TurnTaker>connections[done], done + 1
                connection.has_deferred_responses = False
                if now > deadline and connection.has_much_to_send():
                    self.enqueue(connection, is_late=True)
                    continue
                try:
                    connection.send_deferred_responses()
                except Exception as error:
                    close_failed(connection, error)
                    raise
                began, now = now, now_ns()
                connection.cost.spent_ns += now - began
        finally:
            self.running -= 1
            if done < len(connections):
                self.senders = connections[done:] + self.senders
            keep_spare(self.spares, connections)
            if self.senders:
                self.schedule_sending()

    # The queue

    cdef int enqueue(self, TurnTaker connection, bint is_late) except -1:
        """Gives the connection a later turn. `is_late` is true if a budget is the reason."""
        self.is_behind |= is_late
        if not connection.waits_for_turn:
            connection.waits_for_turn = True
            push(self.waiting, connection)
        if not self.is_serving_scheduled:
            self.is_serving_scheduled = True
            self.loop.call_soon(self.serve_waiting)
        return 0

    def serve_waiting(self):
        try:
            if self.is_behind:
                self.serve_records()
                self.serve_cheapest()
            self.serve_oldest()
        finally:
            self.is_serving_scheduled = False
            if self.waiting:
                self.enqueue(self.waiting[0], is_late=False)
            else:
                self.is_behind = False

    cdef int serve_records(self) except -1:
        """A common turn of the oldest connections with Produce or Fetch, unless such a one is next anyway."""
        cdef Py_ssize_t index = self.find_records(0)
        if index <= 0:
            return 0
        self.begin_common_turn()
        try:
            while True:
                self.give_turn(index)
                index = self.find_records(index)
                if index < 0 or now_ns() + self.cost_ns(index) > self.deadline:
                    return 0
        finally:
            self.finish_common_turn()

    cdef int serve_cheapest(self) except -1:
        """A common turn of the connections that are expected to fit into it, or of one that is far cheaper than the
        oldest."""
        cdef Py_ssize_t index = self.find_cheapest()
        if index < 0 or self.cautious_cost_ns(index) > max(self.budget_ns, self.cautious_cost_ns(0) // 2):
            return 0
        self.begin_common_turn()
        try:
            while True:
                self.give_turn(index)
                index = self.find_cheapest()
                if index < 0 or now_ns() + self.cautious_cost_ns(index) > self.deadline:
                    return 0
        finally:
            self.finish_common_turn()

    cdef int serve_oldest(self) except -1:
        """A common turn of the oldest connections. One that begins to wait during this turn is not among them."""
        cdef Py_ssize_t left = len(self.waiting)
        if left == 0:
            return 0
        self.begin_common_turn()
        try:
            while True:
                self.give_turn(0)
                left -= 1
                self.served += 1
                if left == 0:
                    return 0
                if now_ns() + self.cost_ns(0) > self.deadline:
                    self.is_behind = True
                    return 0
        finally:
            self.finish_common_turn()

    cdef Py_ssize_t find_records(self, Py_ssize_t first) noexcept:
        """The index of the first waiting connection from `first` on whose next API is Produce or Fetch, or -1."""
        cdef Py_ssize_t index
        for index in range(first, len(self.waiting)):
            if (<TurnTaker>PyList_GET_ITEM(self.waiting, index)).next_api_key() in (PRODUCE_KEY, FETCH_KEY):
                return index
        return -1

    cdef Py_ssize_t find_cheapest(self) noexcept:
        """The index of the first waiting connection with the lowest expected cost. -1 if none waits."""
        cdef Py_ssize_t index, cheapest = 0 if self.waiting else -1
        for index in range(1, len(self.waiting)):
            if self.cautious_cost_ns(index) < self.cautious_cost_ns(cheapest):
                cheapest = index
        return cheapest

    cdef long long cost_ns(self, Py_ssize_t index) noexcept:
        """The expected cost of a waiting connection. `index` is not checked."""
        return estimate_ns(&(<TurnTaker>PyList_GET_ITEM(self.waiting, index)).cost)

    cdef long long cautious_cost_ns(self, Py_ssize_t index) noexcept:
        """Like `cost_ns`, but a client that is still trying APIs, as a new one does, counts as expensive. Its last turn
        tells little about the next."""
        cdef bint has_new_api = (<TurnTaker>PyList_GET_ITEM(self.waiting, index)).cost.has_new_api
        return self.cost_ns(index) + (self.budget_ns + 1 if has_new_api else 0)

    cdef int give_turn(self, Py_ssize_t index) except -1:
        cdef TurnTaker connection = <TurnTaker>take(self.waiting, index)
        connection.waits_for_turn = False
        try:
            return connection.take_queued_turn()
        except Exception as error:
            close_failed(connection, error)
            raise

    cdef int check_invariants(self, TurnTaker connection) except -1:
        """See `Connection.check_invariants`."""
        assert self.running == 0 and not self.is_in_common_turn, "a turn has not ended"
        assert self.waiting.count(connection) == connection.waits_for_turn, "`waits_for_turn` is wrong"
        assert self.senders.count(connection) == connection.has_deferred_responses, "`has_deferred_responses` is wrong"
        assert self.is_serving_scheduled or not self.waiting, "no callback serves the queue"
        assert self.is_sending_scheduled or not self.senders, "no callback sends the deferred responses"
        return 0
