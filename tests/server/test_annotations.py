"""The annotations of functions are dropped to save memory."""

from types import ModuleType, SimpleNamespace

import pytest

from kstore.server import annotations

SOURCE = """
def function(value: int) -> int:
    return value

class Config:
    size: int

    def method(self) -> None: ...

    @property
    def is_empty(self) -> bool: ...

Config.default_type = Config
"""


@pytest.fixture
def modules(monkeypatch: pytest.MonkeyPatch) -> dict[str, ModuleType]:
    """Replaces the loaded modules, because other tests read the annotations of the real ones."""
    loaded: dict[str, ModuleType] = {}
    monkeypatch.setattr(annotations, "sys", SimpleNamespace(modules=loaded))
    return loaded


def load(modules: dict[str, ModuleType], name: str) -> ModuleType:
    module = modules[name] = ModuleType(name)
    exec(SOURCE, vars(module))
    return module


def test_functions_lose_their_annotations_and_fields_keep_them(modules: dict[str, ModuleType]) -> None:
    module = load(modules, "kstore.sample")
    annotations.AnnotationDropper().visit_new_modules()
    for function in (module.function, module.Config.method, module.Config.is_empty.fget):
        assert function.__annotations__ == {}
    assert module.function(7) == 7
    assert module.Config.__annotations__ == {"size": int}


def test_functions_of_other_packages_keep_their_annotations(modules: dict[str, ModuleType]) -> None:
    other = load(modules, "kstore_plugin")
    vars(load(modules, "kstore.sample")).update(imported=other.function, Imported=other.Config)
    annotations.AnnotationDropper().visit_new_modules()
    assert other.function.__annotations__ == {"value": int, "return": int}
    assert other.Config.method.__annotations__ == {"return": None}


def test_module_that_is_imported_later_is_visited_by_the_next_call(modules: dict[str, ModuleType]) -> None:
    dropper = annotations.AnnotationDropper()
    dropper.visit_new_modules()
    module = load(modules, "kstore.late")
    dropper.visit_new_modules()
    assert module.function.__annotations__ == {}
