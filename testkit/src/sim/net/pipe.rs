//! One direction of a connection. Packets arrive in the order in which they were sent.

use std::collections::VecDeque;

#[derive(Debug)]
pub(super) enum Packet {
    Data {
        bytes: Vec<u8>,
        sent_at: u64,
    },
    /// The sender closed or reset the connection.
    Close,
}

#[derive(Debug, Default)]
pub(super) struct Pipe {
    /// The packets in flight, with their arrival times.
    packets: VecDeque<(u64, Packet)>,
    last_arrival: u64,
    stalled_until: u64,
}

impl Pipe {
    /// Sends `packet` to arrive at time `at` or later, and returns its arrival time.
    pub(super) fn push(&mut self, at: u64, packet: Packet) -> u64 {
        self.last_arrival = self.last_arrival.max(at);
        self.packets.push_back((self.last_arrival, packet));
        self.last_arrival.max(self.stalled_until)
    }

    pub(super) fn stall(&mut self, until: u64) {
        self.stalled_until = self.stalled_until.max(until);
    }

    pub(super) fn end_stall(&mut self) {
        self.stalled_until = 0;
    }

    /// Drops the packets in flight.
    pub(super) fn clear(&mut self) {
        self.packets.clear();
    }

    /// Removes the next packet if it has arrived by `now`.
    pub(super) fn pop(&mut self, now: u64) -> Option<Packet> {
        if self.next_arrival()? > now {
            return None;
        }
        self.packets.pop_front().map(|(_, packet)| packet)
    }

    pub(super) fn next_arrival(&self) -> Option<u64> {
        self.packets.front().map(|(at, _)| (*at).max(self.stalled_until))
    }

    pub(super) fn data_in_flight(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.packets.iter().filter_map(|(_, packet)| match packet {
            Packet::Data { bytes, .. } => Some(bytes),
            Packet::Close => None,
        })
    }
}
