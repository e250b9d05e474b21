/** Exports metrics through a registry of prom-client, without depending on that package. */

import type { Client } from "./client.js";
import type { Manager } from "./manager.js";
import type { MetricFamily, MetricSeries } from "./records.js";

/** A `Registry` of prom-client. */
export interface MetricsRegistry {
  registerMetric(metric: never): void;
}

/**
 * Adds the metrics of clients and managers to a prom-client registry, which reads them at each scrape.
 *
 *     registerMetrics(promClient.register, client);
 *
 * Call it once per registry, with all clients, and give them different `metrics.labels`.
 */
export function registerMetrics(registry: MetricsRegistry, ...clients: (Client | Manager)[]): void {
  if (clients.length === 0) {
    throw new TypeError("registerMetrics got no client: pass the clients after the registry");
  }
  let snapshot: readonly MetricFamily[] | undefined;
  // A scrape asks for all metrics synchronously, so they can share one snapshot.
  const collect = (): readonly MetricFamily[] => {
    queueMicrotask(() => (snapshot = undefined));
    return (snapshot ??= clients.flatMap((client) => client.collectMetrics()));
  };
  const families = new Map(clients.flatMap((it) => it.collectMetrics()).map((it) => [it.name, it]));
  for (const { name, help, kind } of families.values()) {
    const metric = {
      // A registry for OpenMetrics removes the suffix from this property.
      name: kind === "counter" ? `${name}_total` : name,
      type: kind,
      async get() {
        const values = collect()
          .filter((family) => family.name === name)
          .flatMap((family) => family.series.flatMap((series) => samples(family, series)));
        // In a cluster, ages and ratios cannot be added up.
        const aggregator = kind === "gauge" && /_(seconds|ratio)$/.test(name) ? "max" : "sum";
        return { name: this.name, help, type: kind, aggregator, values };
      },
      reset() {},
    };
    registry.registerMetric(metric as never);
  }
}

function samples({ name, kind, bounds }: MetricFamily, series: MetricSeries): object[] {
  const { labelNames, labelValues, value, buckets } = series;
  const labels = Object.fromEntries(labelNames.map((label, index) => [label, labelValues[index]]));
  if (kind !== "histogram") {
    return [{ labels, value }];
  }
  let count = 0;
  return [
    ...buckets.map((inBucket, index) => ({
      metricName: `${name}_bucket`,
      labels: { ...labels, le: bounds[index] ?? "+Inf" },
      value: (count += inBucket),
    })),
    { metricName: `${name}_sum`, labels, value },
    { metricName: `${name}_count`, labels, value: count },
  ];
}
