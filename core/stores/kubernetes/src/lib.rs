//! The Kubernetes store: `kubernetes://NAMESPACE`.
//!
//! Each record is an annotation of a Lease object. The Lease's own fields mirror it, so that `kubectl`
//! shows the holder and client-go's leader election respects the lock. `docs/stores/kubernetes.md`
//! describes the behaviour.

mod access;
mod backend;
mod connection;
mod diagnose;
mod error;
mod exec;
#[cfg(feature = "fuzz")]
#[doc(hidden)]
pub mod fuzz;
mod keys;
mod kubeconfig;
mod lease;
mod url;

pub use url::KubernetesUrl;
