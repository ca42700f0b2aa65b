"""Editors, mocks and decorators ask for signatures, and Python then evaluates their annotations."""

import inspect
from contextlib import suppress

import pytest

import kstore
import kstore.testing

PUBLIC = [(package, name) for package in (kstore, kstore.testing) for name in package.__all__]


@pytest.mark.parametrize(("package", "name"), PUBLIC, ids=[name for _, name in PUBLIC])
def test_public_signatures_name_nothing_that_is_imported_only_for_type_checkers(package, name):
    item = getattr(package, name)
    members = {each: getattr(item, each) for each in dir(item) if not each.startswith("_")}
    failures = {}
    for member, value in {name: item, **(members if isinstance(item, type) else {})}.items():
        try:
            with suppress(TypeError, ValueError):  # It is not callable, or is native and has no signature.
                inspect.signature(value.fget if isinstance(value, property) else value)
        except NameError as error:
            failures[member] = str(error)
    assert failures == {}, "add `from __future__ import annotations` to its module"
