//! Sends the same requests to a real and a simulated server. The simulated clock is set from the
//! real one, so that expiry times are comparable.

use leasehold_testkit::server::RedisServer;
use leasehold_testkit::sim::redis::Server;

use crate::raw_connection::RawConnection;
use crate::request::split_args;

/// A real and a simulated server, each with three connections.
pub(crate) struct ServerPair {
    pub(crate) real: Vec<RawConnection>,
    pub(crate) sim: Server,
    ids: Vec<u64>,
    pending_pushes: Vec<Vec<u8>>,
    log: Vec<String>,
}

impl ServerPair {
    pub(crate) fn new(real: &RedisServer) -> Self {
        let mut sim = Server::default();
        let real: Vec<_> = (0..3).map(|_| RawConnection::connect(real)).collect();
        let ids = real.iter().map(|_| sim.connect()).collect();
        let pending_pushes = vec![Vec::new(); real.len()];
        Self { real, sim, ids, pending_pushes, log: Vec::new() }
    }

    /// Sends a request to both servers, asserts that the replies are equal, and returns the reply.
    pub(crate) fn compare(&mut self, connection: usize, args: &[Vec<u8>]) -> Vec<u8> {
        self.log.push(format!("{connection}: {}", display_request(args)));
        let expected = self.real[connection].request(args);
        let actual = self.request_sim(connection, args);
        if args[0] == b"PEXPIRETIME" && are_close_timestamps(&expected, &actual) {
            return expected;
        }
        assert_eq!(
            expected.escape_ascii().to_string(),
            actual.escape_ascii().to_string(),
            "replies differ (left: real, right: simulated); recent requests:\n{}",
            self.log[self.log.len().saturating_sub(20)..].join("\n")
        );
        expected
    }

    /// Sends a request to the simulated server only, and buffers its pushes to other connections.
    pub(crate) fn request_sim(&mut self, connection: usize, args: &[Vec<u8>]) -> Vec<u8> {
        let mut reply = Vec::new();
        for (to, bytes) in self.sim.request(self.ids[connection], args) {
            if to == self.ids[connection] {
                reply.extend(bytes);
            } else {
                let index = self.ids.iter().position(|id| *id == to).expect("known connection id");
                self.pending_pushes[index].extend(bytes);
            }
        }
        reply
    }

    /// Asserts that both servers pushed the same messages to connection `to`.
    pub(crate) fn compare_pushes(&mut self, to: usize) {
        let simulated = std::mem::take(&mut self.pending_pushes[to]);
        let mut real = Vec::new();
        while real.len() < simulated.len() {
            real.extend(self.real[to].read_frame());
        }
        assert_eq!(real.escape_ascii().to_string(), simulated.escape_ascii().to_string());
    }

    /// Flushes both servers and sets the simulated clock to the real one.
    pub(crate) fn reset(&mut self, connection: usize) {
        self.compare(connection, &split_args("FLUSHALL"));
        let clock =
            self.real[connection].request(&[b"EVAL".to_vec(), CLOCK_SCRIPT.into(), b"0".to_vec()]);
        let text = String::from_utf8(clock).expect("reply is UTF-8");
        let now_us = text.trim_end().rsplit("\r\n").next().expect("reply has a line").parse();
        self.sim.engine.now_us = now_us.expect("clock is an integer");
    }
}

const CLOCK_SCRIPT: &str =
    "local t = redis.call('TIME') return string.format('%.0f', t[1] * 1000000 + t[2])";

/// Returns whether both replies are timestamps less than a minute apart. They cannot be equal,
/// because the real clock keeps running.
fn are_close_timestamps(left: &[u8], right: &[u8]) -> bool {
    let number = |reply: &[u8]| {
        let text = std::str::from_utf8(reply).ok()?.strip_prefix(':')?.trim_end().to_owned();
        text.parse::<i64>().ok().filter(|number| *number > 1_000_000)
    };
    matches!((number(left), number(right)), (Some(left), Some(right)) if left.abs_diff(right) < 60_000)
}

fn display_request(args: &[Vec<u8>]) -> String {
    args.iter().map(|arg| arg.escape_ascii().to_string()).collect::<Vec<_>>().join(" ")
}
