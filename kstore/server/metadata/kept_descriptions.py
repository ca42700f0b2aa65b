"""Encoded descriptions of topics, because many clients ask for all topics at the same time.

A description is made of the topic's image, the liveness of the brokers, and this broker's offline replicas. Each use
compares these three with what they were, so a change needs to tell no cache, and a description is never stale. It has
nothing that depends on the client: the handlers choose the topics by the ACLs, and add the brokers of the listener.
"""

from collections.abc import Collection, Mapping
from typing import Any

from kstore.cluster.image import TopicImage
from kstore.cluster.layered import changed_keys

# API key and version.
type Form = tuple[int, int]


class KeptDescriptions:
    def __init__(self) -> None:
        self._topics: Mapping[str, TopicImage] = {}
        self._liveness: object = None
        self._offline: set[tuple[str, int]] = set()
        self._forms: dict[Form, dict[str, Any]] = {}

    def current(
        self, form: Form, topics: Mapping[str, TopicImage], liveness: object, offline: Mapping[tuple[str, int], str]
    ) -> dict[str, Any]:
        """The descriptions that are still right, by topic name. The caller adds missing ones, in this turn only."""
        if liveness != self._liveness or offline.keys() != self._offline:
            self._liveness, self._offline = liveness, set(offline)
            self._forms.clear()
        elif topics is not self._topics:
            self._forget(changed_keys(self._topics, topics))
        self._topics = topics
        return self._forms.setdefault(form, {})

    def _forget(self, names: Collection[str]) -> None:
        for descriptions in self._forms.values():
            for name in names:
                descriptions.pop(name, None)
