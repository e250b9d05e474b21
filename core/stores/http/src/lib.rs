//! What the stores with an HTTP API share: a client, and credentials that are refreshed ahead of time.
//!
//! The vendors' own clients repeat writes, hide the `Date` header, and open sockets that a forked child
//! would keep. This one is hyper on the sockets of `leasehold-net`.

mod client;
mod command;
mod connection;
mod endpoint;
mod grace;
mod hash;
mod json;
mod redact;
mod refresh;

pub use client::{HttpClient, Response};
pub use command::{CommandOutput, run_command};
pub use connection::Tls;
pub use endpoint::Endpoint;
pub use grace::GracePeriod;
pub use hash::sha256_hex;
pub use json::parse_json;
pub use redact::redact_diagnostic;
pub use refresh::{LOAD_TIMEOUT, Loaded, Refreshed};
