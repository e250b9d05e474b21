"""Recommendations for a store and its settings."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Literal

from leasehold import _protocol
from leasehold._operation import ROOT, call_local
from leasehold._options import (
    optional_duration,
    optional_int,
    optional_str,
    require_bool,
    require_strings,
)
from leasehold.records import Advice
from leasehold.types import Duration


def advise(
    *,
    concurrency: int | None = None,
    consistency: Literal["eventual", "session", "strong"] | None = None,
    criticality: Literal["normal", "important", "mission-critical"] | None = None,
    geography: Literal["single-host", "single-dc", "multi-dc", "global"] | None = None,
    latency: Duration | None = None,
    failure_tolerance: Literal["acceptable", "minimal", "zero-downtime"] | None = None,
    compliance: Iterable[Literal["sox", "pci-dss", "gdpr"]] = (),
    cost: Literal["low", "medium", "high"] | None = None,
    holders: int | None = None,
    read_mostly: bool = False,
) -> Advice:
    """Recommends a store and its settings, with reasons. It needs no client, and does no I/O.

    Args:
        concurrency: The peak number of acquires per second. The default is 100.
        consistency: The default is ``"session"``, in which fencing tokens stop a stale holder.
        criticality: The default is ``"normal"``.
        geography: Where the clients run. The default is ``"single-dc"``.
        latency: The target for the 99th percentile of an uncontended acquire, in seconds.
        failure_tolerance: The downtime that a failed server may cause. The default is
            ``"acceptable"``.
        compliance: The regulations that apply.
        cost: The budget. The default is ``"medium"``.
        holders: How many callers may hold one lock together. The default is 1.
        read_mostly: Whether most callers only read the resource.

    Raises:
        InvalidInput: A value is invalid.

    Examples:
        >>> report = leasehold.advise(concurrency=5000, consistency="strong").text
    """
    request = _protocol.advise(
        concurrency=optional_int("concurrency", concurrency),
        consistency=optional_str("consistency", consistency),
        criticality=optional_str("criticality", criticality),
        geography=optional_str("geography", geography),
        latency=optional_duration("latency", latency),
        failure_tolerance=optional_str("failure_tolerance", failure_tolerance),
        compliance=require_strings("compliance", compliance),
        cost=optional_str("cost", cost),
        holders=optional_int("holders", holders),
        read_mostly=require_bool("read_mostly", read_mostly),
    )
    return call_local(ROOT, request)
