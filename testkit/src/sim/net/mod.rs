//! The simulated network between the nodes and the server, and the faults injected into it.

mod nemesis;
mod network;
mod pipe;
mod request;
mod serve;
mod stream;

pub(crate) use network::Network;
pub(crate) use request::{AttemptId, ParsedRequest, Phase};
pub(crate) use stream::SimConnector;
