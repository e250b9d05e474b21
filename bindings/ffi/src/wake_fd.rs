//! A descriptor that wakes an event loop: an eventfd on Linux, and otherwise a socket pair.
//!
//! Neither end blocks, because the library's own threads write to it.

#[cfg(target_os = "linux")]
pub(crate) use eventfd::WakeFd;
#[cfg(not(target_os = "linux"))]
pub(crate) use pair::WakeFd;

#[cfg(target_os = "linux")]
mod eventfd {
    use std::io;
    use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

    use rustix::event::{EventfdFlags, eventfd};

    pub(crate) struct WakeFd(OwnedFd);

    impl WakeFd {
        pub(crate) fn new() -> io::Result<Self> {
            Ok(Self(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?))
        }

        pub(crate) fn read_fd(&self) -> BorrowedFd<'_> {
            self.0.as_fd()
        }

        pub(crate) fn wake(&self) {
            // This fails only if the counter is full, in which case the reader is awake anyway.
            let _ = rustix::io::write(&self.0, &1_u64.to_ne_bytes());
        }

        pub(crate) fn clear(&self) {
            let mut count = [0; 8];
            let _ = rustix::io::read(&self.0, &mut count);
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod pair {
    use std::io::{self, Read, Write};
    use std::os::fd::{AsFd, BorrowedFd};
    use std::os::unix::net::UnixStream;

    pub(crate) struct WakeFd {
        writer: UnixStream,
        reader: UnixStream,
    }

    impl WakeFd {
        pub(crate) fn new() -> io::Result<Self> {
            let (writer, reader) = UnixStream::pair()?;
            writer.set_nonblocking(true)?;
            reader.set_nonblocking(true)?;
            Ok(Self { writer, reader })
        }

        pub(crate) fn read_fd(&self) -> BorrowedFd<'_> {
            self.reader.as_fd()
        }

        pub(crate) fn wake(&self) {
            // If the buffer is full, the reader is awake anyway.
            let _ = (&self.writer).write(&[1]);
        }

        pub(crate) fn clear(&self) {
            let mut buffer = [0; 64];
            while matches!((&self.reader).read(&mut buffer), Ok(count) if count == buffer.len()) {}
        }
    }
}
