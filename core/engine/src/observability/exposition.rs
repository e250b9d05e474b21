//! Encodes metrics in the Prometheus text format, with `prometheus-client`.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

use super::{MetricFamily, MetricKind, Metrics, Series};

/// Not implemented for [`Metrics`], which would make the crate's version part of the public API.
#[derive(Debug)]
struct Families(Vec<MetricFamily>);

impl Collector for Families {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for MetricFamily { name, help, kind, series } in &self.0 {
            let metric_type = match kind {
                MetricKind::Counter => MetricType::Counter,
                MetricKind::Gauge => MetricType::Gauge,
                MetricKind::Histogram => MetricType::Histogram,
            };
            let mut family = encoder.encode_descriptor(name, help, None, metric_type)?;
            for Series { labels, value, buckets } in series {
                let mut encoder = family.encode_family(labels)?;
                match kind {
                    MetricKind::Counter => {
                        encoder.encode_counter::<NoLabelSet, _, f64>(&(*value as u64), None)?;
                    }
                    MetricKind::Gauge => encoder.encode_gauge(value)?,
                    MetricKind::Histogram => {
                        let bounds = Metrics::BUCKET_BOUNDS.iter().copied().chain([f64::INFINITY]);
                        let counts: Vec<_> = bounds.zip(buckets.iter().copied()).collect();
                        let count = buckets.iter().sum();
                        encoder.encode_histogram::<NoLabelSet>(*value, count, &counts, None)?;
                    }
                }
            }
        }
        Ok(())
    }
}

impl fmt::Display for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(Families(self.families.clone())));
        prometheus_text::encode(f, &registry)
    }
}
