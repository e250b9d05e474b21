//! Windows has no SIGPIPE.

pub(crate) fn block() {}

pub(crate) fn unblock() {}
