"""A collector for ``prometheus_client``, which must be installed separately."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import accumulate

from prometheus_client import Metric, registry

from leasehold import _protocol
from leasehold._operation import call_local
from leasehold.client import Client
from leasehold.manager import Manager
from leasehold.records import MetricFamily, MetricKind, MetricSeries

__all__ = ["Collector"]


class Collector(registry.Collector):
    """Exports the metrics of clients and managers, as they are at each scrape.

        prometheus_client.REGISTRY.register(leasehold.prometheus.Collector(client))

    A registry takes one collector, so pass all clients to it, and give them different
    ``metrics={"labels": ...}``. The library's multiprocess mode does not support collectors.
    """

    def __init__(self, *clients: Client | Manager) -> None:
        if not clients or not all(isinstance(client, Client | Manager) for client in clients):
            raise TypeError("Collector takes one or more clients or managers, each as an argument")
        self._clients = clients

    def collect(self) -> Iterable[Metric]:
        """Returns the current metrics, without contacting the store."""
        metrics: dict[str, Metric] = {}
        for client in self._clients:
            for family in call_local(client._handle, _protocol.collect_metrics()):
                name, kind = family.name, family.kind.value
                metric = metrics.setdefault(name, Metric(name, family.help, kind))
                for series in family.series:
                    _add_samples(metric, family, series)
        return metrics.values()


def _add_samples(metric: Metric, family: MetricFamily, series: MetricSeries) -> None:
    name, labels = family.name, dict(zip(series.label_names, series.label_values, strict=True))
    if family.kind is not MetricKind.HISTOGRAM:
        suffix = "_total" if family.kind is MetricKind.COUNTER else ""
        metric.add_sample(name + suffix, labels, series.value)
        return
    bounds = [*(f"{bound:g}" for bound in family.bounds), "+Inf"]
    for bound, count in zip(bounds, accumulate(series.buckets), strict=True):
        metric.add_sample(f"{name}_bucket", {**labels, "le": bound}, count)
    metric.add_sample(f"{name}_count", labels, sum(series.buckets))
    metric.add_sample(f"{name}_sum", labels, series.value)
