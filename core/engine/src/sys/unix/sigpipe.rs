//! Keeps a write to a closed connection from killing the process.
//!
//! Some drivers call `writev` on their own sockets, which raises SIGPIPE. The signal's action belongs to
//! the application, but Linux sends it to the writing thread, so the threads that drive connections block
//! it. Apple's systems send it to the process, and there every driver's socket has `SO_NOSIGPIPE`.

#![allow(unsafe_code)]

use std::mem::MaybeUninit;

/// Blocks the signal on the calling thread.
pub(crate) fn block() {
    change_mask(libc::SIG_BLOCK);
}

/// Undoes what a new thread has inherited from its creator, and would pass on to a child process.
pub(crate) fn unblock() {
    change_mask(libc::SIG_UNBLOCK);
}

fn change_mask(change: libc::c_int) {
    if cfg!(target_vendor = "apple") {
        return;
    }
    let mut signals = MaybeUninit::uninit();
    // SAFETY: `sigemptyset` initializes the set, and the old mask is optional.
    unsafe {
        libc::sigemptyset(signals.as_mut_ptr());
        libc::sigaddset(signals.as_mut_ptr(), libc::SIGPIPE);
        libc::pthread_sigmask(change, signals.as_ptr(), std::ptr::null_mut());
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::io::{ErrorKind, IoSlice, Write};
    use std::os::unix::net::UnixStream;
    use std::process::Command;
    use std::sync::mpsc::channel;

    use crate::runtime::default_env;
    use crate::sys::{Env, thread};

    #[test]
    fn a_write_to_a_closed_connection_does_not_kill_the_process() {
        // The signal's action belongs to the whole process, so the test runs again in one of its own.
        const ALONE: &str = "LEASEHOLD_TEST_ALONE";
        if std::env::var_os(ALONE).is_none() {
            let mut test = Command::new(std::env::current_exe().unwrap());
            let output = test.arg("a_write_to_a_closed").env(ALONE, "1").output().unwrap();
            assert!(String::from_utf8_lossy(&output.stdout).contains(" 1 passed"), "{output:?}");
            return;
        }
        // SAFETY: the default action, which a C program has, runs no code.
        let restore_default = || unsafe { libc::signal(libc::SIGPIPE, libc::SIG_DFL) };
        restore_default();
        for spawn in [Env::spawn, Env::spawn_watchdog] {
            let (mut socket, peer) = UnixStream::pair().unwrap();
            drop(peer);
            let (sender, result) = channel();
            let write =
                async move { _ = sender.send(socket.write_vectored(&[IoSlice::new(b"x")])) };
            spawn(&default_env().unwrap(), Box::pin(write));
            assert_eq!(result.recv().unwrap().unwrap_err().kind(), ErrorKind::BrokenPipe);
        }
        assert_eq!(restore_default(), libc::SIG_DFL, "the action was changed");
    }

    #[test]
    fn a_child_process_does_not_inherit_the_mask() {
        let (sender, statuses) = channel();
        let run_child = move || {
            _ = sender.send(Command::new("grep").args(["SigBlk", "/proc/self/status"]).output())
        };
        default_env().unwrap().spawn(Box::pin(async move {
            thread("credential program", run_child.clone()).unwrap();
            default_env().unwrap().spawn_user_code(async move { run_child() });
        }));
        for _ in 0..2 {
            assert_eq!(statuses.recv().unwrap().unwrap().stdout, b"SigBlk:\t0000000000000000\n");
        }
    }
}
