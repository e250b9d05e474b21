//! Spawns servers from a dedicated thread.
//!
//! `PR_SET_PDEATHSIG` kills a child when the *thread* that spawned it exits. A server that several
//! tests share must outlive the thread of the first test.

use std::io;
use std::process::{Child, Command};
use std::sync::OnceLock;
use std::sync::mpsc::{Sender, channel};

use leasehold_process::bind_to_parent;

type SpawnRequest = (Command, Sender<io::Result<Child>>);

/// Spawns `command` as a child that is killed when this process exits.
pub(super) fn spawn(command: Command) -> io::Result<Child> {
    static SPAWNER: OnceLock<Sender<SpawnRequest>> = OnceLock::new();
    let spawner = SPAWNER.get_or_init(|| {
        let (sender, requests) = channel::<SpawnRequest>();
        leasehold::raw::sys::thread("server-spawner", move || {
            for (mut command, reply) in requests {
                bind_to_parent(&mut command);
                let _ = reply.send(command.spawn());
            }
        })
        .expect("start the spawner thread");
        sender
    });
    let (reply, child) = channel();
    spawner.send((command, reply)).expect("the spawner thread is running");
    child.recv().expect("the spawner thread is running")
}
