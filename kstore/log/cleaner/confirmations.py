"""The questions of the cleaner to the other replicas, before it removes a tombstone or marker (rule all-have-it).

The cleaner asks when a log has such a record past its delete horizon. The broker takes the questions, and answers each
one. An answer serves one cleaning, and is not stored.
"""

from kstore.log.partition.partition_log import PartitionLog


class Question:
    """Asks whether each other replica of `log` has a high watermark of `offset` or more.

    The log is not cleaned until the answer, so silence must soon count as a no.
    """

    __slots__ = ("is_confirmed", "log", "offset", "truncations")

    def __init__(self, log: PartitionLog, offset: int) -> None:
        self.log = log
        self.offset = offset
        self.truncations = log.truncations
        self.is_confirmed: bool | None = None


class Confirmations:
    """A broker in a cluster sets `is_required`. Otherwise a log has no other replica, and nothing is asked."""

    def __init__(self) -> None:
        self.is_required = False
        self._new: list[Question] = []
        self._answered: list[Question] = []

    def ask(self, log: PartitionLog, offset: int) -> Question:
        question = Question(log, offset)
        self._new.append(question)
        return question

    def take_questions(self) -> list[Question]:
        questions, self._new = self._new, []
        return questions

    def answer(self, question: Question, *, is_confirmed: bool) -> None:
        """After a no the cleaner asks again, once in each `log.cleaner.backoff.ms`."""
        question.is_confirmed = is_confirmed
        self._answered.append(question)

    def take_answered(self) -> list[Question]:
        answered, self._answered = self._answered, []
        return answered
