//! Allocates ports for servers and proxies.
//!
//! The ports are below the ephemeral range. Otherwise, a client that keeps reconnecting to a
//! stopped server could be assigned the server's port as its source port, and connect to itself.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicU32, Ordering};

const FIRST_PORT: u32 = 10_240;
const PORT_COUNT: u32 = 20_000;

/// Returns a port on 127.0.0.1 that was free a moment ago. Another process can take it first, so
/// callers must retry if binding fails.
pub(crate) fn free_port() -> u16 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    // Concurrent test processes start at different offsets.
    let start = std::process::id().wrapping_mul(131);
    for _ in 0..PORT_COUNT {
        let offset = NEXT.fetch_add(1, Ordering::Relaxed);
        let port = FIRST_PORT + start.wrapping_add(offset) % PORT_COUNT;
        let port = u16::try_from(port).expect("the port fits in 16 bits");
        if TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() {
            return port;
        }
    }
    panic!("no free port on 127.0.0.1");
}
