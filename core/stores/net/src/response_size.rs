//! Limits the memory that a server's response can take. Most drivers have no limit of their own.

use std::io;

use leasehold_engine::raw::limits::MAX_RESPONSE_BYTES;

/// The size of one response so far.
#[derive(Default, Debug)]
pub struct ResponseSize(usize);

impl ResponseSize {
    /// Counts `bytes` more.
    ///
    /// # Errors
    /// If the response is then too large.
    pub fn add(&mut self, bytes: usize) -> io::Result<()> {
        self.0 = self.0.saturating_add(bytes);
        if self.0 > MAX_RESPONSE_BYTES {
            let message = format!("the server's response exceeds {} MiB", MAX_RESPONSE_BYTES >> 20);
            return Err(io::Error::other(message));
        }
        Ok(())
    }
}
