"""The targets of a request: the partitions, topics or other things that get an error code each."""

from collections.abc import Callable, Iterator
from typing import NamedTuple

from kstore.protocol.error_responses.layouts import BARE, LAYOUTS, PARTITION, TOPIC, Layout
from kstore.protocol.schema import Message, MessageStruct


class Target(NamedTuple):
    layout: Layout
    # One element of the request for each level of the layout.
    elements: tuple[MessageStruct, ...] = ()
    topic: str | None = None
    partition: int | None = None


def key_of(element: MessageStruct, field: str) -> MessageStruct:
    return element if field == BARE else getattr(element, field)


def targets_of(body: Message, topic_name: Callable[[MessageStruct, str], str | None] = key_of) -> list[Target]:
    """All targets of a request. `topic_name` gets the element of a topic and the field that should have its name."""

    def walk(parent: MessageStruct, above: Target) -> Iterator[Target]:
        if len(above.elements) == len(above.layout):
            yield above
            return
        level = above.layout[len(above.elements)]
        for element in getattr(parent, level.request_list) or ():
            target = above._replace(elements=(*above.elements, element))
            if level.kind == TOPIC:
                target = target._replace(topic=topic_name(element, next(iter(level.keys))))
            elif level.kind == PARTITION:
                target = target._replace(partition=key_of(element, next(iter(level.keys))))
            yield from walk(element, target)

    return [target for layout in LAYOUTS.get(type(body).api_key, ()) for target in walk(body, Target(layout))]
