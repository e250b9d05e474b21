//! The fuzz target for the datagrams between clients.

use crate::notify::{parse_hand_off, parse_kv_change};

/// A datagram has at most one meaning. The input is percent-encoded.
pub fn datagram(input: &str) -> bool {
    let message: Vec<u8> = percent_encoding::percent_decode_str(input).collect();
    let hand_off = parse_hand_off(&message);
    let name = parse_kv_change(&message);
    assert!(hand_off.is_none() || name.is_none());
    hand_off.is_some() || name.is_some()
}
