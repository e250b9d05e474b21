//! The real network: a TCP socket of this process, with TLS where the URL says so.
//!
//! A forked child closes its copies at birth: a copy would keep the server's side open after the
//! parent's death, and a waiter that is gone would look as if it still listened.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::net::{SendFlags, sockopt};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore};

use super::RedisUrl;
use super::link::{ConnectionRole, Dial, Link};
use crate::runtime::{native_env, timeout_at};
use crate::sys::fork::CloseOnForkGuard;
use crate::sys::{BootTime, BoxFuture, Env, Readiness};
use crate::{Error, ErrorKind, Result};

/// What one of several addresses has to answer in: then its first packet would be sent again.
const EACH: Duration = Duration::from_secs(1);
/// What one read takes from the socket.
const CHUNK: usize = 16 * 1024;
/// What may wait to be written before the server counts as stuck.
const MAX_BACKLOG: usize = 64 << 20;
/// An idle connection is probed this often: a firewall that has forgotten it says nothing, and the next lease would
/// end before that was found out. Load balancers forget after four minutes, some after one.
const PROBE: Duration = Duration::from_secs(30);
/// How soon a probe that is not answered is repeated.
const REPEAT: Duration = Duration::from_secs(5);
/// For so many ms what was written is still sent after the connection was given up.
#[cfg(target_os = "linux")]
const GIVEN_UP: u32 = 5000;

/// Opens sockets to the server of one URL.
pub struct TcpDial {
    url: RedisUrl,
    tls: Mutex<Option<Arc<ClientConfig>>>,
    /// Which of the host's addresses is tried first.
    first: AtomicUsize,
}

impl TcpDial {
    /// Sockets to the server of `url`.
    #[must_use]
    pub fn new(url: RedisUrl) -> Self {
        Self { url, tls: Mutex::default(), first: AtomicUsize::new(0) }
    }

    async fn connect(&self) -> Result<Arc<dyn Link>> {
        let unreachable = |cause: io::Error| {
            Error::new(ErrorKind::StoreUnavailable, format!("{} can't be reached", self.url))
                .with_source(cause)
        };
        let tls = if self.url.tls { Some(self.session()?) } else { None };
        let address = (self.url.host.as_str(), self.url.port);
        let addresses: Vec<_> =
            tokio::net::lookup_host(address).await.map_err(unreachable)?.collect();
        let env = native_env()?;
        let socket = connect_any(&env, &addresses, &self.first).await.map_err(unreachable)?;
        // Non-blocking, and out of the runtime: who watches it changes.
        let socket = socket.into_std().map_err(unreachable)?;
        socket.set_nodelay(true).map_err(unreachable)?;
        keep_alive(&socket).map_err(|cause| unreachable(cause.into()))?;
        Ok(Arc::new(TcpLink::new(socket, tls)))
    }

    fn session(&self) -> Result<ClientConnection> {
        let name = ServerName::try_from(self.url.host.clone()).map_err(|cause| {
            Error::invalid_input(format!("the host of {} is no name for TLS", self.url))
                .with_source(cause)
        })?;
        let config = {
            let mut known = self.tls.lock().unwrap_or_else(PoisonError::into_inner);
            match &*known {
                Some(config) => Arc::clone(config),
                None => Arc::clone(known.insert(self.config()?)),
            }
        };
        let mut session = ClientConnection::new(config, name).map_err(|cause| {
            Error::new(ErrorKind::StoreFailed, "TLS can't be set up").with_source(cause)
        })?;
        // A link takes what it is given. The default, 64 KiB, would refuse a request of many locks.
        session.set_buffer_limit(None);
        Ok(session)
    }

    fn config(&self) -> Result<Arc<ClientConfig>> {
        let mut roots = RootCertStore::empty();
        match &self.url.ca {
            Some(path) => {
                let unusable = |cause: rustls::pki_types::pem::Error| {
                    Error::invalid_input(format!("the file of authorities {path:?} can't be used"))
                        .with_source(cause)
                };
                for authority in CertificateDer::pem_file_iter(path).map_err(unusable)? {
                    roots.add(authority.map_err(unusable)?).map_err(|cause| {
                        Error::invalid_input(format!("an authority in {path:?} can't be used"))
                            .with_source(cause)
                    })?;
                }
            }
            None => {
                // Some of a system's authorities may be unreadable; an empty set fails below.
                roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            }
        }
        if roots.is_empty() {
            return Err(Error::invalid_input(
                "there are no authorities to trust for TLS: name a file with ?ca= in the URL",
            ));
        }
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|cause| {
                Error::new(ErrorKind::StoreFailed, "TLS can't be set up").with_source(cause)
            })?
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(Arc::new(config))
    }
}

/// Connects to one of `addresses`, from the `first` on. A network that swallows what is sent to one of them must not
/// hide the others: each but the last has [`EACH`], and whoever gives up meanwhile begins with the next one.
async fn connect_any(
    env: &Env,
    addresses: &[SocketAddr],
    first: &AtomicUsize,
) -> io::Result<tokio::net::TcpStream> {
    let mut refused = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    for others in (0..addresses.len()).rev() {
        let mut trying = Trying { first, at: first.load(Ordering::Relaxed), failed: true };
        let limit = if others > 0 { env.now() + EACH } else { BootTime::NEVER };
        let address = addresses[trying.at % addresses.len()];
        match timeout_at(env, limit, tokio::net::TcpStream::connect(address)).await {
            Some(Ok(socket)) => {
                trying.failed = false;
                return Ok(socket);
            }
            Some(Err(cause)) => refused = cause,
            None => refused = io::ErrorKind::TimedOut.into(),
        }
    }
    Err(refused)
}

/// Dropped where it failed or was given up, it has the next address tried first; once, however many tried this
/// one: all connections of a client are to go to the same.
struct Trying<'a> {
    first: &'a AtomicUsize,
    at: usize,
    failed: bool,
}

impl Drop for Trying<'_> {
    fn drop(&mut self) {
        if self.failed {
            let (next, any) = (self.at.wrapping_add(1), Ordering::Relaxed);
            let _ = self.first.compare_exchange(self.at, next, any, any);
        }
    }
}

impl Dial for TcpDial {
    fn dial(&self, _: ConnectionRole) -> BoxFuture<'_, Result<Arc<dyn Link>>> {
        Box::pin(self.connect())
    }
}

fn keep_alive(socket: &TcpStream) -> rustix::io::Result<()> {
    sockopt::set_socket_keepalive(socket, true)?;
    sockopt::set_tcp_keepidle(socket, PROBE)?;
    sockopt::set_tcp_keepintvl(socket, REPEAT)
}

/// SIGPIPE would end a process that doesn't ignore it. An Apple system has no such flag: the standard library asks for
/// the same of each socket that it makes.
#[cfg(not(target_vendor = "apple"))]
const WITHOUT_SIGNAL: SendFlags = SendFlags::NOSIGNAL;
#[cfg(target_vendor = "apple")]
const WITHOUT_SIGNAL: SendFlags = SendFlags::empty();

/// Reads and writes through a shared reference.
struct Now<'a>(&'a TcpStream);

impl Read for Now<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        Ok(rustix::io::read(self.0, into)?)
    }
}

impl Write for Now<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(rustix::net::send(self.0, bytes, WITHOUT_SIGNAL)?)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct TcpLink {
    // First, so that the mark goes before the descriptor's number can be another's.
    _mark: CloseOnForkGuard,
    socket: TcpStream,
    out: Mutex<Out>,
    watch: Mutex<Option<Arc<Readiness>>>,
}

struct Out {
    tls: Option<ClientConnection>,
    /// What the socket did not take yet.
    backlog: Vec<u8>,
}

impl TcpLink {
    /// `socket` must not block.
    fn new(socket: TcpStream, tls: Option<ClientConnection>) -> Self {
        let out = Mutex::new(Out { tls, backlog: Vec::new() });
        let (mark, watch) = (CloseOnForkGuard::new(socket.as_fd()), Mutex::default());
        Self { _mark: mark, socket, out, watch }
    }

    fn out(&self) -> MutexGuard<'_, Out> {
        self.out.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads until there is nothing left: who watches the socket is told only of what comes anew.
    fn receive_plain(&self, into: &mut Vec<u8>) -> io::Result<usize> {
        let begin = into.len();
        loop {
            into.reserve(CHUNK);
            // Into room that is not cleared first: a clean chunk would cost the caller half of its cache.
            match rustix::io::read(&self.socket, rustix::buffer::spare_capacity(into)) {
                Ok(_) if into.len() == into.capacity() => {}
                Ok(_) => return Ok(into.len() - begin),
                Err(rustix::io::Errno::INTR) => {}
                Err(_) if into.len() > begin => return Ok(into.len() - begin),
                Err(cause) => return Err(cause.into()),
            }
        }
    }

    /// The registration with the runtime of whoever drives.
    fn watch(&self) -> io::Result<Arc<Readiness>> {
        let mut watch = self.watch.lock().unwrap_or_else(PoisonError::into_inner);
        match &*watch {
            Some(watch) => Ok(Arc::clone(watch)),
            None => Ok(Arc::clone(watch.insert(Arc::new(Readiness::of(self.socket.as_fd())?)))),
        }
    }

    /// Writes what it can; the rest waits for the socket.
    fn flush(&self, out: &mut Out) -> io::Result<()> {
        if let Some(tls) = &mut out.tls {
            while tls.wants_write() {
                tls.write_tls(&mut out.backlog)?;
            }
        }
        let mut done = 0;
        let written = loop {
            if done == out.backlog.len() {
                break Ok(());
            }
            match Now(&self.socket).write(&out.backlog[done..]) {
                Ok(count) => done += count,
                Err(cause) if cause.kind() == io::ErrorKind::WouldBlock => break Ok(()),
                Err(cause) if cause.kind() == io::ErrorKind::Interrupted => {}
                Err(cause) => break Err(cause),
            }
        };
        out.backlog.drain(..done);
        if out.backlog.len() > MAX_BACKLOG {
            return Err(io::Error::other("the server takes nothing more"));
        }
        written
    }
}

fn of_tls(cause: rustls::Error) -> io::Error {
    let kind = match cause {
        rustls::Error::InvalidCertificate(_) => io::ErrorKind::PermissionDenied,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, cause)
}

impl Link for TcpLink {
    fn send(&self, bytes: &[u8]) -> io::Result<()> {
        let mut out = self.out();
        let out = &mut *out;
        match &mut out.tls {
            Some(tls) => tls.writer().write_all(bytes)?,
            None if out.backlog.is_empty() => {
                // The common case: no copy.
                let sent = loop {
                    match Now(&self.socket).write(bytes) {
                        Ok(count) => break count,
                        Err(cause) if cause.kind() == io::ErrorKind::WouldBlock => break 0,
                        Err(cause) if cause.kind() == io::ErrorKind::Interrupted => {}
                        Err(cause) => return Err(cause),
                    }
                };
                if sent == bytes.len() {
                    return Ok(());
                }
                out.backlog.extend_from_slice(&bytes[sent..]);
            }
            None => out.backlog.extend_from_slice(bytes),
        }
        self.flush(out)
    }

    fn receive(&self, into: &mut Vec<u8>) -> io::Result<usize> {
        let mut out = self.out();
        let out = &mut *out;
        let Some(tls) = &mut out.tls else {
            return self.receive_plain(into);
        };
        let begin = into.len();
        let ended = loop {
            match tls.read_tls(&mut Now(&self.socket)) {
                Ok(0) => break true,
                Ok(_) => {
                    let state = tls.process_new_packets().map_err(of_tls)?;
                    let plain = state.plaintext_bytes_to_read();
                    let at = into.len();
                    into.resize(at + plain, 0);
                    tls.reader().read_exact(&mut into[at..])?;
                }
                Err(cause) if cause.kind() == io::ErrorKind::WouldBlock => break false,
                Err(cause) => return Err(cause),
            }
        };
        // A handshake or a key update may have something to say.
        self.flush(out)?;
        match into.len() - begin {
            0 if ended => Ok(0),
            0 => Err(io::ErrorKind::WouldBlock.into()),
            count => Ok(count),
        }
    }

    fn ready(&self) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let watch = self.watch()?;
            let writing = !self.out().backlog.is_empty();
            watch.ready(writing).await?;
            if writing {
                self.flush(&mut self.out())?;
            }
            Ok(())
        })
    }

    fn is_behind(&self) -> bool {
        !self.out().backlog.is_empty()
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        self.out().backlog.is_empty().then(|| self.socket.as_fd())
    }

    fn rest(&self) {
        *self.watch.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    fn close(&self) {
        // Else the system goes on sending what was written for minutes, and a request to lock would arrive when its
        // tombstone is gone.
        #[cfg(target_os = "linux")]
        let _ = sockopt::set_tcp_user_timeout(&self.socket, GIVEN_UP);
        // Wakes the driver; the descriptor goes with the last reference.
        let _ = rustix::net::shutdown(&self.socket, rustix::net::Shutdown::Both);
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use rustix::net::{AddressFamily, SocketType};

    use super::super::conn::Conn;
    use super::super::resp::Value;
    use super::*;
    use crate::runtime::block_on_for;

    /// One that is busy answers nothing, as one behind a broken route.
    #[test]
    fn an_address_that_swallows_all_does_not_hide_the_next() {
        let dead = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
        rustix::net::bind(&dead, &"127.0.0.1:0".parse::<SocketAddr>().unwrap()).unwrap();
        rustix::net::listen(&dead, 0).unwrap();
        let dead = TcpListener::from(dead);
        let full = dead.local_addr().unwrap();
        let mut waiting = Vec::new();
        while let Ok(one) = TcpStream::connect_timeout(&full, Duration::from_millis(100)) {
            waiting.push(one);
        }
        let good = TcpListener::bind("127.0.0.1:0").unwrap();
        let addresses = [full, good.local_addr().unwrap()];
        let (env, first) = (native_env().unwrap(), Arc::new(AtomicUsize::new(0)));
        let try_for = |span| {
            let (done, result) = std::sync::mpsc::channel();
            let (sys_there, first) = (env.clone(), Arc::clone(&first));
            env.spawn(Box::pin(async move {
                let until = sys_there.now() + span;
                let found =
                    timeout_at(&sys_there, until, connect_any(&sys_there, &addresses, &first))
                        .await;
                done.send(found.map(|it| it.unwrap().peer_addr().unwrap())).unwrap();
            }));
            result.recv().unwrap()
        };
        assert_eq!(try_for(Duration::from_secs(20)), Some(addresses[1]));
        first.store(0, Ordering::Relaxed);
        assert_eq!(try_for(Duration::from_millis(100)), None);
        assert_eq!(first.load(Ordering::Relaxed), 1, "the next one begins there");
    }

    /// No router is here that could forget a connection, so what is asked of the system is looked at.
    #[test]
    fn an_idle_connection_is_probed_and_one_that_was_given_up_sends_nothing_late() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("redis://{}", listener.local_addr().unwrap());
        let crate::StoreUrl::Redis(url) = crate::StoreUrl::parse(&url).unwrap() else { panic!() };
        let (done, result) = std::sync::mpsc::channel();
        native_env().unwrap().spawn(Box::pin(async move {
            done.send(TcpDial::new(url).connect().await).unwrap();
        }));
        let link = result.recv().unwrap().unwrap();
        let socket = link.descriptor().unwrap();
        assert!(sockopt::socket_keepalive(socket).unwrap());
        assert_eq!(sockopt::tcp_keepidle(socket).unwrap(), PROBE);
        link.close();
        #[cfg(target_os = "linux")]
        assert_eq!(sockopt::tcp_user_timeout(socket).unwrap(), GIVEN_UP);
    }

    /// What the socket does not take at once goes when there is room again, also where the thread that asks
    /// reads the answer itself.
    #[test]
    fn a_request_that_is_too_much_for_the_socket_is_sent_whole() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        socket.set_nonblocking(true).unwrap();
        let (mut server, _) = listener.accept().unwrap();
        let env = native_env().unwrap();
        let link = Arc::new(TcpLink::new(socket, None));
        let conn = Arc::new(Conn::new(link, ConnectionRole::Requests, env.clone(), None));
        let driver = Arc::clone(&conn);
        env.spawn(Box::pin(async move { drop(driver.drive().await) }));

        let (small, large) = (vec![b'x'; 1], vec![b'x'; 32 << 20]);
        for request in [&small, &large, &small, &large] {
            let reply = conn.request(request);
            let (mut from, mut read) = (server.try_clone().unwrap(), vec![0; request.len()]);
            crate::sys::thread("reads", move || {
                from.read_exact(&mut read).unwrap();
                from.write_all(b"+all\r\n").unwrap();
            })
            .unwrap();
            let reply = block_on_for(&mut Box::pin(reply.value()), Duration::from_secs(20));
            assert_eq!(reply.expect("the rest was sent").unwrap(), Value::Text(b"all".to_vec()));
        }
        conn.fail("the test is over");
        assert_eq!(server.read(&mut [0]).unwrap(), 0);
    }
}
