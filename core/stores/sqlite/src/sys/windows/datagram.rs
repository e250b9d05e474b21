//! Datagrams between the processes of one user, on loopback UDP ports. An address is the path of a file
//! with the port, which Windows deletes when its process ends.
//!
//! Other users can send to such a port. They cannot forge a hand-off, because that needs the waiter's
//! attempt id.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::net::{Ipv4Addr, UdpSocket};
use std::os::windows::fs::OpenOptionsExt;
use std::path::Path;

use leasehold_engine::raw::sys::Directory;
use windows_sys::Win32::Networking::WinSock::WSAEMSGSIZE;
use windows_sys::Win32::Storage::FileSystem::FILE_FLAG_DELETE_ON_CLOSE;

pub(crate) struct Receiver {
    // Declared first, so that it is deleted before another program can get the port.
    _file: File,
    socket: tokio::net::UdpSocket,
}

impl Receiver {
    /// Creates the receiver `name`, on the current runtime.
    pub(crate) fn bind(directory: &Directory, name: &str) -> io::Result<Self> {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
        socket.set_nonblocking(true)?;
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).custom_flags(FILE_FLAG_DELETE_ON_CLOSE);
        let mut file = options.open(directory.join(name))?;
        file.write_all(&socket.local_addr()?.port().to_le_bytes())?;
        Ok(Self { _file: file, socket: tokio::net::UdpSocket::from_std(socket)? })
    }

    pub(crate) async fn receive(&self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.socket.recv(buffer).await {
            // Another program has sent more than any valid message has.
            Err(cause) if cause.raw_os_error() == Some(WSAEMSGSIZE) => Ok(0),
            result => result,
        }
    }
}

#[derive(Default)]
pub(crate) struct Sender(Option<UdpSocket>);

impl Sender {
    /// Sends or drops `message`. Returns `false` if the receiver is closed or missing.
    pub(crate) fn send(&mut self, directory: &Directory, name: &str, message: &[u8]) -> bool {
        let port = match read_port(&directory.join(name)) {
            Ok(port) => port,
            Err(cause) => return cause.kind() != ErrorKind::NotFound,
        };
        if self.0.is_none() {
            self.0 = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).ok();
        }
        if let Some(socket) = &self.0 {
            let _ = socket.send_to(message, (Ipv4Addr::LOCALHOST, port));
        }
        true
    }
}

/// Returns whether a process has the receiver `name` open.
pub(crate) fn is_open(directory: &Directory, name: &str) -> bool {
    read_port(&directory.join(name)).is_ok()
}

/// Windows has already deleted the files of killed processes.
pub(crate) fn remove_stale(_directory: &Directory, _is_own_name: fn(&str) -> bool) {}

fn read_port(path: &Path) -> io::Result<u16> {
    let bytes = fs::read(path)?.try_into().map_err(|_| ErrorKind::InvalidData)?;
    Ok(u16::from_le_bytes(bytes))
}
