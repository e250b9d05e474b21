"""Checks the Python types of arguments, and converts them for the core, which checks the values."""

from __future__ import annotations

import re
import warnings
from collections.abc import Callable, Iterable, Mapping
from datetime import timedelta
from typing import Any, cast

from leasehold._protocol import LabelSpec, MetricsSpec, OptionsSpec, RetrySpec, SagaRetrySpec
from leasehold.errors import InvalidInput
from leasehold.types import Duration, Name, Owner

_PLAIN_TEXT = re.compile(r"[\w .-]{0,80}")


def describe_value(value: object) -> str:
    """Describes an argument of the wrong type. Text or an object may hold a password."""
    if value is None or isinstance(value, bool | int | float | type):
        return repr(value)
    return f"a value of type {type(value).__name__}"


def type_error(what: str, value: object, expected: str) -> TypeError:
    return TypeError(f"{what} is {describe_value(value)}: expected {expected}")


def quote(text: object) -> str:
    """Quotes a misspelled word for an error, unless it could be a URL with a password."""
    if not isinstance(text, str):
        return describe_value(text)
    return repr(text) if _PLAIN_TEXT.fullmatch(text) else "'***'"


def duration(what: str, value: Duration) -> str:
    """Returns a duration as the text that the core parses."""
    if type(value) is int or type(value) is float:
        return repr(value)
    if isinstance(value, str):
        return require_str(what, value)
    if isinstance(value, timedelta):
        return repr(value.total_seconds())
    if isinstance(value, bool) or not hasattr(value, "__float__"):
        raise type_error(what, value, "seconds, a timedelta or text such as '30s'")
    return repr(float(value))


def lease_duration(what: str, value: Duration) -> str:
    """Like ``duration``, but warns about a number such as 30000, which suggests milliseconds."""
    if isinstance(value, int) and 0 < value < 10**7 and value % 1000 == 0 and value % 3600 != 0:
        warnings.warn(
            f"{what} is {value}, and a number means seconds: write '{value}ms' for milliseconds, "
            f"or '{value}s' if you mean seconds",
            RuntimeWarning,
            stacklevel=1,
        )
    return duration(what, value)


def optional_lease_duration(what: str, value: Duration | None) -> str | None:
    return None if value is None else lease_duration(what, value)


def optional_duration(what: str, value: Duration | None) -> str | None:
    return None if value is None else duration(what, value)


def require_name(value: Name, what: str = "the lock name") -> str:
    if type(value) is str and value.isascii():
        return value
    if not isinstance(value, bytes):
        return require_str(what, value)
    try:
        return value.decode()
    except UnicodeDecodeError as error:
        index = error.start
    # Raised outside the handler, because the UnicodeDecodeError contains the whole value.
    raise InvalidInput(f"{what} has the byte {value[index]:#x} at index {index}: expected UTF-8")


def require_str(what: str, value: str) -> str:
    if not isinstance(value, str):
        raise type_error(what, value, "a str")
    if value.isascii():
        return value
    try:
        value.encode()
        return value
    except UnicodeEncodeError as error:
        index = error.start
    # Raised outside the handler, because the UnicodeEncodeError contains the whole string.
    raise InvalidInput(f"{what} has a lone surrogate at index {index}: expected valid Unicode")


def optional_str(what: str, value: str | None) -> str | None:
    return None if value is None else require_str(what, value)


def require_strings(what: str, value: Iterable[str]) -> list[str]:
    if isinstance(value, str) or not isinstance(value, Iterable):
        raise type_error(what, value, "a list of strings")
    return [require_str(f"an item of {what}", item) for item in value]


def require_int(what: str, value: int) -> int:
    if isinstance(value, bool) or not isinstance(value, int):
        raise type_error(what, value, "an int")
    return value


def optional_int(what: str, value: int | None) -> int | None:
    return None if value is None else require_int(what, value)


def require_bool(what: str, value: bool) -> bool:
    if not isinstance(value, bool):
        raise type_error(what, value, "True or False")
    return value


def owner_id(what: str, value: Owner | None) -> str | None:
    if not isinstance(value, Owner | None):
        raise type_error(what, value, "the result of client.new_owner()")
    return None if value is None else f"{value.id:x}"


_CONVERTERS: dict[str, Callable[[str, Any], object]] = {
    "ttl": lease_duration,
    "wait": optional_lease_duration,
    "renew": require_bool,
    "max_hold": optional_lease_duration,
    "min_hold": optional_duration,
    "owner": owner_id,
    "priority": require_int,
    "deadlock_priority": optional_int,
    "max_queue": optional_int,
    "fair": require_bool,
    "on_unavailable": require_str,
    "note": require_str,
}

_RETRY_CONVERTERS: dict[str, Callable[[str, Any], object]] = {
    "initial_delay": duration,
    "max_delay": duration,
    "breaker_threshold": require_int,
    "probe_interval": duration,
}

_SAGA_RETRY_CONVERTERS: dict[str, Callable[[str, Any], object]] = {
    "max_attempts": require_int,
    "initial_delay": duration,
    "max_delay": duration,
}


def _groups(what: str, value: Iterable[str]) -> list[str]:
    if isinstance(value, str) or not isinstance(value, Iterable):
        raise type_error(what, value, "a list of prefixes or patterns")
    return [require_str(f"a group of {what}", group) for group in value]


def _labels(what: str, value: Mapping[str, str]) -> list[LabelSpec]:
    if not isinstance(value, Mapping):
        raise type_error(what, value, "a dict")
    return [
        {"name": require_str(f"a key of {what}", name), "value": require_str(f"{what}.{name}", it)}
        for name, it in value.items()
    ]


_METRICS_CONVERTERS: dict[str, Callable[[str, Any], object]] = {
    "enabled": require_bool,
    "groups": _groups,
    "labels": _labels,
    "report_interval": duration,
}


def options_spec(options: Mapping[str, object]) -> OptionsSpec:
    """Converts ``LockOptions`` that have no owner. An option that was not given stays absent."""
    spec: OptionsSpec = {}
    for option, value in options.items():
        if (convert := _CONVERTERS.get(option)) is None:
            raise TypeError(
                f"unknown option {quote(option)}: expected one of {', '.join(_CONVERTERS)}"
            )
        spec[option] = convert(option, value)  # type: ignore[literal-required]
    return spec


def retry_spec(policy: Mapping[str, object]) -> RetrySpec:
    """Converts a ``RetryPolicy``."""
    return cast(RetrySpec, _convert_dict("retry", policy, _RETRY_CONVERTERS))


def saga_retry_spec(what: str, policy: Mapping[str, object] | None) -> SagaRetrySpec | None:
    """Converts a ``SagaRetry``."""
    if policy is None:
        return None
    return cast(SagaRetrySpec, _convert_dict(what, policy, _SAGA_RETRY_CONVERTERS))


def metrics_spec(options: Mapping[str, object]) -> MetricsSpec:
    """Converts ``MetricsOptions``."""
    return cast(MetricsSpec, _convert_dict("metrics", options, _METRICS_CONVERTERS))


def _convert_dict(
    what: str, options: Mapping[str, object], converters: dict[str, Callable[[str, Any], object]]
) -> dict[str, object]:
    if not isinstance(options, Mapping):
        raise type_error(what, options, "a dict")
    for key in options.keys() - converters.keys():
        raise TypeError(
            f"unknown {what} option {quote(key)}: expected one of {', '.join(converters)}"
        )
    return {key: converters[key](f"{what}.{key}", value) for key, value in options.items()}


def page(prefix: Name, after: Name | None, limit: int) -> dict[str, Any]:
    """Converts the arguments of a listing."""
    return {
        "prefix": require_name(prefix, "prefix"),
        "after": None if after is None else require_name(after, "after"),
        "limit": require_int("limit", limit),
    }
