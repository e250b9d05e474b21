//! The etcd store: `etcd://host1,host2,host3`.
//!
//! Each holder or waiter owns one key under `<prefix><name>/`, and its create revision is the
//! fencing token. This is the layout of `etcdctl lock` and Go's `concurrency.Mutex`, so they and
//! leasehold exclude each other. Keys are attached to a *session*: an etcd lease that all of a
//! client's locks with a similar ttl share. `docs/etcd.md` describes the behaviour.

mod url;

pub use url::{EtcdTls, EtcdUrl};

#[cfg(feature = "etcd")]
mod acquire;
#[cfg(feature = "etcd")]
mod attempts;
#[cfg(feature = "etcd")]
mod connection;
#[cfg(feature = "etcd")]
mod diagnose;
#[cfg(feature = "etcd")]
mod error;
#[cfg(feature = "etcd")]
mod inspect;
#[cfg(feature = "etcd")]
mod keys;
#[cfg(feature = "etcd")]
mod kv;
#[cfg(feature = "etcd")]
mod renew;
#[cfg(feature = "etcd")]
mod session;
#[cfg(feature = "etcd")]
mod store;
#[cfg(feature = "etcd")]
mod transfer;
#[cfg(feature = "etcd")]
mod wait;

#[cfg(feature = "etcd")]
pub(super) use store::EtcdStore;
