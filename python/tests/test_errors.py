"""Every error code has an exception class that follows Python conventions."""

from __future__ import annotations

import pickle
import re
from pathlib import Path

import leasehold
import pytest
from leasehold import _protocol, errors
from leasehold._operation import ROOT, call_local


def test_every_code_has_a_class() -> None:
    codes = call_local(ROOT, _protocol.error_codes())
    assert set(errors.BY_CODE) == set(codes)
    for code, error_class in errors.BY_CODE.items():
        assert error_class.code == code
        assert issubclass(error_class, leasehold.LockError)
        assert getattr(leasehold, error_class.__name__) is error_class, "the class must be exported"


@pytest.mark.parametrize(
    ("error_class", "builtin"),
    [
        (leasehold.InvalidInput, ValueError),
        (leasehold.Unsupported, NotImplementedError),
        (leasehold.LockTimeout, TimeoutError),
        (leasehold.StoreUnavailable, ConnectionError),
        (leasehold.StoreFailed, OSError),
        (leasehold.ShutDown, RuntimeError),
        (leasehold.InternalError, RuntimeError),
        (leasehold.Forked, leasehold.LockLost),
    ],
)
def test_classes_extend_builtin_exceptions(error_class: type, builtin: type) -> None:
    assert issubclass(error_class, builtin)


@pytest.mark.parametrize(
    "error_class", errors.BY_CODE.values(), ids=lambda error_class: error_class.__name__
)
def test_errors_survive_pickling(error_class: type[leasehold.LockError]) -> None:
    error = error_class("a message")
    error.name = "a"
    error.reason = leasehold.LostReason.EXPIRED
    error.retryable = True
    copy = pickle.loads(pickle.dumps(error))
    assert type(copy) is error_class
    assert str(copy) == "a message"
    assert (copy.name, copy.reason, copy.retryable) == ("a", leasehold.LostReason.EXPIRED, True)


def test_causes_are_chained(tmp_path: Path) -> None:
    blocked = tmp_path / "file"
    blocked.write_text("not a directory")
    with pytest.raises(leasehold.StoreFailed) as caught:
        leasehold.connect(f"sqlite://{blocked}/locks.db").ping()
    error = caught.value
    assert isinstance(error, OSError)
    assert str(blocked) in str(error), "the message must include the path"
    assert not error.retryable
    chain: list[BaseException] = []
    cause = error.__cause__
    while cause is not None:
        chain.append(cause)
        cause = cause.__cause__
    assert chain and all(isinstance(each, errors.NativeCause) for each in chain)


def test_every_class_is_registered_by_code() -> None:
    text = Path(errors.__file__).read_text()
    named = set(re.findall(r"^class (\w+)\(Lock", text, re.M))
    assert named == {error_class.__name__ for error_class in errors.BY_CODE.values()}
