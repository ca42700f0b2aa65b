"""Each method that Cython calls on its own object or on its handler is declared, so that mypy checks the subclass."""

import ast
import re

import pytest

from tests.judge.home import REPOSITORY

NATIVE = REPOSITORY / "kstore" / "_native"
CLASS = re.compile(r"^(?:cdef )?class (\w+)(?:\((\w+)\))?:\n((?:(?: .*)?\n)*)", re.MULTILINE)
MEMBER = re.compile(r"^    (?:c?p?def) (?:[^=(\n]*?[ *])?(\w+(?:, \w+)*)(?:\(|$|  #)", re.MULTILINE)


def native_classes():
    """Class -> its base, and the members that its `.pyx`, `.pxd` and `.pyi` files declare."""
    bases, members = {}, {}
    for file in NATIVE.rglob("*.p[xy][dx]"):
        for name, base, body in CLASS.findall(file.read_text()):
            bases[name] = base
            members.setdefault(name, set()).update(each for found in MEMBER.findall(body) for each in found.split(", "))
    for file in NATIVE.rglob("*.pyi"):
        for node in ast.parse(file.read_text()).body:
            if isinstance(node, ast.ClassDef):
                methods = (each.name for each in node.body if isinstance(each, ast.FunctionDef))
                members.setdefault(node.name, set()).update(methods)
    return bases, members


BASES, MEMBERS = native_classes()


def declared(name):
    return MEMBERS[name] | declared(BASES.get(name)) if name in MEMBERS else set()


def undeclared_calls(source):
    classes = CLASS.findall(source)
    found = {
        f"{name}.{method}"
        for name, _, body in classes
        for method in re.findall(r"\bself\.(\w+)\(", body)
        if method not in declared(name)
    }
    of_handlers = {method for name, _, _ in classes if "Handler" in name for method in declared(name)}
    return found | {f"handler.{each}" for each in re.findall(r"\bhandler\.(\w+)\(", source) if each not in of_handlers}


@pytest.mark.parametrize("file", sorted(NATIVE.rglob("*.pyx")), ids=lambda file: str(file.relative_to(NATIVE)))
def test_each_call_of_a_subclass_is_declared(file):
    assert undeclared_calls(file.read_text()) == set()


def test_undeclared_calls_are_found():
    source = "cdef class LogCore:\n    cdef step(self):\n        self.roll_for(self.misspelt(), handler.other())\n"
    assert undeclared_calls(source) == {"LogCore.misspelt", "handler.other"}
