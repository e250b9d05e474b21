//! Receives this process's signals, one at a time.

use std::future::poll_fn;
use std::task::Poll;

use leasehold_process as child;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

use crate::exit::Failure;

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

    /// Waits for a signal that cancels the wait for the lock.
    ///
    /// If a program has already run, the job control handlers are still installed. This method
    /// therefore reaps orphans and emulates the default action of Ctrl-Z.
    pub(crate) async fn next_cancellation(&mut self) -> Signal {
        loop {
            match self.next().await {
                Signal::CHILD => child::reap_orphans(&[]),
                Signal::CONT => {}
                Signal::TSTP => child::stop_as_job(false),
                signal => return signal,
            }
        }
    }

    /// Returns whether a signal that requests shutdown has been received.
    pub(super) fn stop_requested(&self) -> bool {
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
