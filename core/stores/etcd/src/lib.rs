//! The etcd store: `etcd://host1,host2,host3`.
//!
//! Each holder or waiter owns one key under `<prefix><name>/`, and its create revision is the
//! fencing token. This is the layout of `etcdctl lock` and Go's `concurrency.Mutex`, so they and
//! leasehold exclude each other. Keys are attached to a *session*: an etcd lease that all of a
//! client's locks with a similar ttl share. `docs/stores/etcd.md` describes the behaviour.

mod acquire;
mod attempts;
mod connection;
mod diagnose;
mod error;
mod inspect;
mod keys;
mod kv;
mod position;
mod release;
mod renew;
mod session;
mod store;
mod transfer;
mod url;
mod wait;

use store::EtcdStore;
pub use url::EtcdUrl;
