//! A descriptor that is readable while the flag is set: an eventfd, or on Apple's systems a socket pair.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};

pub(crate) struct Wakeup {
    reader: OwnedFd,
    /// An eventfd is its own writer.
    writer: Option<OwnedFd>,
}

impl Wakeup {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    pub(crate) fn new() -> io::Result<Self> {
        use rustix::event::{EventfdFlags, eventfd};
        Ok(Self {
            reader: eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?,
            writer: None,
        })
    }

    #[cfg(target_vendor = "apple")]
    pub(crate) fn new() -> io::Result<Self> {
        let (writer, reader) = std::os::unix::net::UnixStream::pair()?;
        writer.set_nonblocking(true)?;
        reader.set_nonblocking(true)?;
        Ok(Self { reader: reader.into(), writer: Some(writer.into()) })
    }

    pub(crate) fn descriptor(&self) -> Option<i32> {
        Some(self.reader.as_raw_fd())
    }

    pub(crate) fn set(&self) {
        // This fails only if the counter or buffer is full, in which case the reader is awake anyway.
        let _ =
            rustix::io::write(self.writer.as_ref().unwrap_or(&self.reader), &1_u64.to_ne_bytes());
    }

    pub(crate) fn clear(&self) {
        let mut buffer = [0; 64];
        while rustix::io::read(&self.reader, &mut buffer) == Ok(buffer.len()) {}
    }

    /// Returns whether the flag is set. A signal ends the wait early.
    pub(crate) fn wait(&self, timeout: Option<Duration>) -> bool {
        let timeout = timeout.and_then(|timeout| timeout.try_into().ok());
        poll(&mut [PollFd::new(&self.reader, PollFlags::IN)], timeout.as_ref()) == Ok(1)
    }
}
