"""Every error that kstore may send has the name that Kafka gives it."""

from inspect import getmembers, isclass

import pytest

from kstore import errors
from kstore.errors import error_of
from kstore.errors.names import ERROR_CODES, ERROR_NAMES, error_codes, error_name

CODES = sorted({kind.code for _, kind in getmembers(errors, isclass) if hasattr(kind, "code")})


@pytest.mark.parametrize("code", CODES)
def test_error_has_a_name(code: int) -> None:
    assert code in ERROR_NAMES


def test_names() -> None:
    assert (error_name(0), error_name(-1), error_name(74)) == ("NONE", "UNKNOWN_SERVER_ERROR", "FENCED_LEADER_EPOCH")
    assert error_name(9999) == "error 9999"
    assert error_codes("NONE", "FENCED_LEADER_EPOCH") == {0, 74}
    with pytest.raises(KeyError):
        error_codes("NO_SUCH_ERROR")


@pytest.mark.parametrize("name", ["DUPLICATE_SEQUENCE_NUMBER", "UNKNOWN_PRODUCER_ID", "THROTTLING_QUOTA_EXCEEDED"])
def test_errors_that_only_other_brokers_and_faults_send_keep_their_code(name: str) -> None:
    assert error_of(ERROR_CODES[name], "").code == ERROR_CODES[name]
