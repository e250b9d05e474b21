//! Receives this process's signals, one at a time.

use std::future::poll_fn;
use std::task::Poll;

use leasehold_process as child;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

use super::terminal::Terminal;
use crate::exit::{Exit, Failure};

/// Signals that are forwarded to the program. Before the program starts, they cancel the wait.
const FORWARDED: [Signal; 6] =
    [Signal::TERM, Signal::INT, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::USR2];
/// Signals that request shutdown, even if the program exits slowly or ignores them. They are sent
/// to the program's whole group.
///
/// The other forwarded signals go to the program only. Many servers reload their configuration on
/// SIGHUP, and a JVM prints a thread dump on SIGQUIT.
pub(super) const TERMINATING: [Signal; 2] = [Signal::TERM, Signal::INT];
/// Signals that are handled only once a program is started. Until then, Ctrl-Z has its default
/// action.
const JOB_CONTROL: [Signal; 3] = [Signal::CONT, Signal::TSTP, Signal::CHILD];

/// The streams of all signals that have a handler.
pub(crate) struct Signals {
    streams: Vec<(Signal, unix::Signal)>,
    as_parent: bool,
    stop_requested: bool,
}

impl Signals {
    /// Installs handlers for the signals that cancel a wait. Signals that were ignored at startup,
    /// as under `nohup`, stay ignored in this process and in the program.
    pub(crate) fn listen() -> Result<Self, Failure> {
        let mut signals = Self { streams: Vec::new(), as_parent: false, stop_requested: false };
        for signal in FORWARDED {
            signals.register(signal)?;
        }
        Ok(signals)
    }

    /// Also installs handlers for the job control signals.
    pub(super) fn listen_as_parent(&mut self) -> Result<(), Failure> {
        if std::mem::replace(&mut self.as_parent, true) {
            return Ok(());
        }
        JOB_CONTROL.into_iter().try_for_each(|signal| self.register(signal))
    }

    fn register(&mut self, signal: Signal) -> Result<(), Failure> {
        // If SIGCHLD stayed ignored, the kernel would discard the program's exit status.
        if signal != Signal::CHILD && child::ignores(signal) {
            return Ok(());
        }
        let stream = unix::signal(SignalKind::from_raw(signal.as_raw()))
            .map_err(|cause| Failure::system("failed to install signal handlers", cause))?;
        self.streams.push((signal, stream));
        Ok(())
    }

    /// Waits for a signal that cancels the wait for the lock, and returns the exit status for it.
    ///
    /// If a program has already run, the job control handlers are still installed. This method
    /// therefore reaps orphans and emulates the default action of Ctrl-Z.
    pub(crate) async fn cancelled(&mut self) -> Exit {
        loop {
            match self.next().await {
                Signal::CHILD => child::reap_orphans(&[]),
                Signal::CONT => {}
                Signal::TSTP => child::stop_as_job(false),
                Signal::INT if Terminal::open().is_some_and(|tty| tty.is_foreground()) => {
                    return Exit::Interrupted { group: false };
                }
                signal => return Exit::signal(signal.as_raw()),
            }
        }
    }

    /// Returns whether a signal that requests shutdown has been received.
    pub(in crate::supervise) fn stop_requested(&self) -> bool {
        self.stop_requested
    }

    /// Waits for the next signal. This method is cancel safe.
    pub(super) async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            for (signal, stream) in &mut self.streams {
                if stream.poll_recv(context).is_ready() {
                    self.stop_requested |= TERMINATING.contains(signal);
                    return Poll::Ready(*signal);
                }
            }
            Poll::Pending
        })
        .await
    }
}

/// Installs handlers for SIGTERM and SIGINT, and returns a future that waits for either. SIGHUP keeps
/// its default action, because crossterm reads a closed terminal forever.
#[cfg(feature = "top")]
pub(crate) fn termination() -> std::io::Result<impl Future<Output = ()>> {
    let mut terminate = unix::signal(SignalKind::terminate())?;
    let mut interrupt = unix::signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

/// Terminates this process, or its whole `group`, by SIGINT.
pub(crate) fn exit_by_interrupt(group: bool) {
    child::restore_default(Signal::INT);
    // A process can always signal itself.
    let _ = if group {
        rustix::process::kill_current_process_group(Signal::INT)
    } else {
        rustix::process::kill_process(rustix::process::getpid(), Signal::INT)
    };
}
