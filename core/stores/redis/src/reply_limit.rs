//! Rejects a reply that is too large or too deep, before the `redis` crate parses it.
//!
//! The crate has no limit on the size, and its parser is recursive. Replies are pipelined, so this follows
//! their framing (<https://redis.io/docs/latest/develop/reference/protocol-spec/>) to see where each ends.

use std::io;

use leasehold_net::ResponseSize;
use redis::Value;

/// The deepest reply that a client asks for, to `CLUSTER SLOTS`, has four levels.
const MAX_DEPTH: usize = 16;
const LINE_END: &[u8] = b"\r\n";

/// The position in one connection's replies.
#[derive(Default)]
pub(super) struct ReplyLimit {
    /// The memory that the current reply will take, as far as it is known.
    size: ResponseSize,
    /// The part of a line that has arrived.
    line: Vec<u8>,
    /// The bytes that are left of a bulk string.
    bulk_left: usize,
    /// The number of values that are left in each open aggregate, outermost first.
    values_left: Vec<usize>,
}

impl ReplyLimit {
    /// Checks the next bytes from the server.
    pub(super) fn check(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        loop {
            let skipped = self.bulk_left.min(bytes.len());
            self.bulk_left -= skipped;
            bytes = &bytes[skipped..];
            let Some(part) = bytes.split_inclusive(|byte| *byte == b'\n').next() else {
                return Ok(());
            };
            bytes = &bytes[part.len()..];
            self.size.add(part.len())?;
            self.line.extend_from_slice(part);
            if self.line.ends_with(LINE_END) {
                self.begin_value()?;
                self.line.clear();
            }
        }
    }

    /// Takes note of the value whose first line is complete.
    fn begin_value(&mut self) -> io::Result<()> {
        let children = match self.line[0] {
            _ if matches!(&self.line[..], b"$-1\r\n" | b"*-1\r\n") => 0,
            b'$' | b'=' | b'!' => {
                self.bulk_left = self.length()?.saturating_add(LINE_END.len());
                self.size.add(self.bulk_left)?;
                0
            }
            b'*' | b'~' | b'>' => self.length()?,
            b'%' => self.length()?.saturating_mul(2),
            // An attribute is followed by the value that it describes.
            b'|' => self.length()?.saturating_mul(2).saturating_add(1),
            _ => 0,
        };
        self.size.add(children.saturating_mul(size_of::<Value>()))?;
        if let Some(siblings) = self.values_left.last_mut() {
            *siblings -= 1;
        }
        self.values_left.push(children);
        while self.values_left.last() == Some(&0) {
            self.values_left.pop();
        }
        if self.values_left.len() > MAX_DEPTH {
            return Err(io::Error::other("the server's response is nested too deeply"));
        }
        if self.values_left.is_empty() {
            self.size = ResponseSize::default();
        }
        Ok(())
    }

    fn length(&self) -> io::Result<usize> {
        let digits = str::from_utf8(self.line[1..].trim_ascii()).unwrap_or_default();
        digits.parse().map_err(|_| io::Error::other("the server's response has an invalid length"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_end_of_a_reply_however_it_is_split() {
        let reply = b"*4\r\n$5\r\n\r\n*9\n\r\n%1\r\n+a\n*9\r\n*0\r\n$-1\r\n|1\r\n+a\r\n_\r\n:1\r\n";
        for split in 4..reply.len() {
            let mut limit = ReplyLimit::default();
            limit.check(&reply[..split]).unwrap();
            assert!(!limit.values_left.is_empty(), "{split}");
            limit.check(&reply[split..]).unwrap();
            assert!(limit.values_left.is_empty(), "{split}");
        }
    }

    #[test]
    fn limits_each_reply_and_not_their_sum() {
        let megabyte = [b"$1000000\r\n", &vec![0; 1_000_000][..], LINE_END].concat();
        let mut limit = ReplyLimit::default();
        assert!((0..100).all(|_| limit.check(&megabyte).is_ok()));
        limit.check(b"*100\r\n").unwrap();
        assert!((0..100).any(|_| limit.check(&megabyte).is_err()));
    }

    #[test]
    fn rejects_deep_nesting_and_negative_lengths() {
        for reply in ["*1\r\n".repeat(MAX_DEPTH + 1), "=-1\r\n".to_owned()] {
            assert!(ReplyLimit::default().check(reply.as_bytes()).is_err(), "{reply}");
        }
    }
}
