//! Datagrams between the processes of one user, on Unix sockets. An address is a name in a directory.

use std::collections::HashMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::time::Duration;

use leasehold_engine::raw::Rng;
use leasehold_engine::raw::sys::fork::CloseOnForkGuard;
use leasehold_engine::raw::sys::{Directory, OsRandom, fork};

/// `sockaddr_un.sun_path` has 108 bytes on Linux and 104 on macOS, including the final NUL.
const MAX_PATH_LEN: usize = 103;
/// A younger socket file is never removed, because its owner may still be binding it.
const MIN_STALE_AGE: Duration = Duration::from_secs(10);
/// How long a send waits for buffer space. Linux queues only ten unread datagrams per socket, and a
/// read phase notifies all waiting readers at once.
const SEND_TIMEOUT: Duration = Duration::from_millis(10);
/// After this many consecutive timeouts, the receiver is assumed to be paused, and sends to it no
/// longer block.
const MAX_SEND_TIMEOUTS: u32 = 10;

/// A socket that is closed in forked children. An inherited copy would make a dead parent appear to
/// be alive.
pub(crate) struct Receiver {
    // Declared first, so that it is dropped before the descriptor number can be reused.
    _close_on_fork: CloseOnForkGuard,
    socket: tokio::net::UnixDatagram,
}

impl Receiver {
    /// Creates the socket `name`, on the current runtime.
    pub(crate) fn bind(directory: &Directory, name: &str) -> io::Result<Self> {
        let path = &directory.join(name);
        // A file left by this client's previous socket would make `bind` fail.
        if check_socket(path).is_ok() {
            let _ = fs::remove_file(path);
        }
        // A child forked before the socket is registered for closing would keep its copy.
        let _fork_blocker = fork::block_fork();
        let socket = if fits(path) {
            UnixDatagram::bind(path)?
        } else {
            // An alias in the temporary directory of an iOS app leaves room for only a short name.
            let name = &random_name()[..4];
            let socket = UnixDatagram::bind(Alias::of(&directory.join(""))?.path.join(name))?;
            fs::rename(directory.join(name), path).map(|()| socket)?
        };
        socket.set_nonblocking(true)?;
        let socket = tokio::net::UnixDatagram::from_std(socket)?;
        Ok(Self { _close_on_fork: CloseOnForkGuard::new(&socket), socket })
    }

    pub(crate) async fn receive(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.socket.recv(buffer).await
    }
}

#[derive(Default)]
pub(crate) struct Sender {
    socket: Option<UnixDatagram>,
    /// The number of consecutive sends that found the receiver's buffer full.
    timeouts: HashMap<String, u32>,
}

impl Sender {
    /// Sends or drops `message`. Returns `false` if the receiver is closed or missing.
    pub(crate) fn send(&mut self, directory: &Directory, name: &str, message: &[u8]) -> bool {
        if self.socket.is_none() {
            let socket = UnixDatagram::unbound().ok();
            self.socket = socket.filter(|it| it.set_write_timeout(Some(SEND_TIMEOUT)).is_ok());
        }
        let Some(socket) = &self.socket else { return true };
        let timeouts = self.timeouts.remove(name).unwrap_or_default();
        let nonblocking = timeouts >= MAX_SEND_TIMEOUTS;
        let sent = with_address(directory, name, |address| {
            if nonblocking {
                socket.set_nonblocking(true)?;
            }
            socket.send_to(message, address)
        });
        if nonblocking {
            // This fails only for an invalid descriptor.
            let _ = socket.set_nonblocking(false);
        }
        match sent.map_err(|cause| cause.kind()) {
            Err(ErrorKind::NotFound) => return false,
            Err(ErrorKind::ConnectionRefused) => {
                let _ = fs::remove_file(directory.join(name));
                return false;
            }
            Err(ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                self.timeouts.insert(name.to_owned(), timeouts.saturating_add(1));
            }
            _ => {}
        }
        true
    }
}

/// Returns whether a process has the receiver `name` open.
pub(crate) fn is_open(directory: &Directory, name: &str) -> bool {
    connect(directory, name).is_ok()
}

fn connect(directory: &Directory, name: &str) -> io::Result<()> {
    with_address(directory, name, |address| UnixDatagram::unbound()?.connect(address))
}

/// Removes the sockets that killed processes left in `directory`.
pub(crate) fn remove_stale(directory: &Directory, is_own_name: fn(&str) -> bool) {
    let Ok(entries) = fs::read_dir(directory.join("")) else { return };
    for entry in entries.flatten() {
        let Ok(name) = entry.file_name().into_string() else { continue };
        let modified = entry.metadata().and_then(|found| found.modified());
        let is_old = modified.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > MIN_STALE_AGE));
        let is_refused = |cause: io::Error| cause.kind() == ErrorKind::ConnectionRefused;
        if is_old && is_own_name(&name) && connect(directory, &name).is_err_and(is_refused) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

fn fits(path: &Path) -> bool {
    path.as_os_str().len() <= MAX_PATH_LEN
}

/// Treats any other kind of file as missing. It would refuse a connection like a closed socket does.
fn check_socket(path: &Path) -> io::Result<()> {
    let is_socket = fs::symlink_metadata(path)?.file_type().is_socket();
    if is_socket { Ok(()) } else { Err(ErrorKind::NotFound.into()) }
}

/// Calls `operation` with an address of the existing socket `name`.
fn with_address<T>(
    directory: &Directory,
    name: &str,
    operation: impl FnOnce(&Path) -> io::Result<T>,
) -> io::Result<T> {
    let path = directory.join(name);
    check_socket(&path)?;
    // In a pinned directory, another user may yet swap in a link, which an alias does not follow.
    if fits(&path) && !directory.is_pinned() {
        operation(&path)
    } else {
        operation(&Alias::of(&path)?.path)
    }
}

/// A short path that leads to a file. It is not cached, because the file may be created again.
struct Alias {
    path: PathBuf,
    /// What the path refers to, unless it is a temporary symlink.
    descriptor: Option<OwnedFd>,
}

impl Alias {
    fn of(target: &Path) -> io::Result<Self> {
        // This needs no writable directory, which a container may lack.
        #[cfg(any(target_os = "linux", target_os = "android"))]
        {
            use std::os::fd::AsRawFd;

            use rustix::fs::{Mode, OFlags};
            let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            let file = rustix::fs::open(target, flags, Mode::empty())?;
            let path = PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
            if path.is_symlink() {
                return Ok(Self { path, descriptor: Some(file) });
            }
        }
        Self::symlink_to(target)
    }

    fn symlink_to(target: &Path) -> io::Result<Self> {
        let candidates = [std::env::temp_dir(), "/tmp".into()].map(|dir| dir.join(random_name()));
        let create = |link: &PathBuf| {
            fits(&link.join("name")) && std::os::unix::fs::symlink(target, link).is_ok()
        };
        let problem = "the path is too long for a socket, and there is no temporary directory";
        let path = candidates.into_iter().find(create).ok_or_else(|| io::Error::other(problem))?;
        Ok(Self { path, descriptor: None })
    }
}

impl Drop for Alias {
    fn drop(&mut self) {
        if self.descriptor.is_none() {
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn random_name() -> String {
    let mut bytes = [0; 4];
    OsRandom.fill(&mut bytes);
    format!("{:08x}", u32::from_le_bytes(bytes))
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    /// A blocking send delays the caller and every request that is queued behind it.
    #[test]
    #[allow(clippy::disallowed_methods, reason = "measures real system calls")]
    fn sends_to_a_paused_receiver_stop_blocking() {
        let temp = tempfile::tempdir().unwrap();
        let paths = ["paused", "active"].map(|name| temp.path().join(name));
        let [_paused, active] = paths.each_ref().map(|path| UnixDatagram::bind(path).unwrap());
        let (directory, _) = Directory::of_file(&paths[0], false).unwrap();
        let mut sender = Sender::default();
        let start = Instant::now();
        for _ in 0..1000 {
            assert!(sender.send(&directory, "paused", b"ping"));
        }
        assert!(start.elapsed() < SEND_TIMEOUT * 500, "{:?}", start.elapsed());
        assert!(sender.send(&directory, "active", b"ping"));
        assert_eq!(active.recv(&mut [0; 8]).unwrap(), 4);
    }

    /// macOS and iOS have no /proc.
    #[test]
    fn a_symlink_makes_a_long_path_usable() {
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path().join("d".repeat(200));
        fs::create_dir(&dir).unwrap();
        let receiver = UnixDatagram::bind(Alias::symlink_to(&dir).unwrap().path.join("name"));
        let alias = Alias::symlink_to(&dir.join("name")).unwrap();
        let link = alias.path.clone();
        UnixDatagram::unbound().unwrap().send_to(b"ping", &link).unwrap();
        assert_eq!(receiver.unwrap().recv(&mut [0; 8]).unwrap(), 4);
        drop(alias);
        assert!(!link.is_symlink());
    }
}
