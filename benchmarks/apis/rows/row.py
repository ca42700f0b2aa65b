"""A row, and the declaration of an API's two forms."""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from benchmarks.apis.scene import Scene, Step
from kstore.protocol.api_keys import Api


class Form(NamedTuple):
    """`title` says what one step does. A form is regular if clients or monitors send it regularly.

    `max_ratio` limits its CPU time, relative to Kafka's.
    """

    title: str
    is_regular: bool
    max_ratio: float = 1


def regular(title: str, max_ratio: float = 1) -> Form:
    return Form(title, is_regular=True, max_ratio=max_ratio)


def rare(title: str) -> Form:
    return Form(title, is_regular=False)


class Absent(NamedTuple):
    """Stands in the place of a wide form."""

    reason: str


class Row(NamedTuple):
    """`apis` are the APIs that the row stands for. A step may need others too."""

    family: str
    is_wide: bool
    apis: tuple[Api, ...]
    form: Form
    prepare: Callable[[Scene], Step]

    @property
    def name(self) -> str:
        return f"{self.family}-{'wide' if self.is_wide else 'small'}"


# Prepares the small or the wide form.
Prepare = Callable[[Scene, bool], Step]


class Rows:
    """The rows of one module, in the order in which they run."""

    def __init__(self) -> None:
        self.rows: list[Row] = []
        self.why_not_wide: dict[Api, str] = {}

    def add(self, *apis: Api, small: Form, wide: Form | Absent) -> Callable[[Prepare], Prepare]:
        """A decorator. The rows have the name of the function."""

        def declare(prepare: Prepare) -> Prepare:
            family = prepare.__name__.replace("_", "-")
            self.rows.append(Row(family, False, apis, small, partial(prepare, is_wide=False)))
            if isinstance(wide, Absent):
                self.why_not_wide |= dict.fromkeys(apis, wide.reason)
            else:
                self.rows.append(Row(family, True, apis, wide, partial(prepare, is_wide=True)))
            return prepare

        return declare
