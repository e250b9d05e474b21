//! A flag that a thread or an event loop can wait for. Setting it never blocks, because the library's
//! own threads do that.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub(crate) use unix::Wakeup;
#[cfg(windows)]
pub(crate) use windows::Wakeup;
