//! A temporary Redis server, for the flash sale and for a demo that includes WebAssembly.

use std::io::{self, BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// A server that is killed when it is dropped.
pub(crate) struct Redis {
    process: Child,
    pub(crate) url: String,
}

impl Redis {
    /// Starts the server that `make test` has fetched, or else the one on PATH.
    pub(crate) fn start() -> io::Result<Self> {
        let fetched =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../.cache/servers/redis/bin/redis-server");
        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port().to_string();
        let mut command =
            Command::new(if fetched.exists() { fetched } else { "redis-server".into() });
        command.args(["--bind", "127.0.0.1", "--port", &port, "--save", ""]);
        leasehold_process::bind_to_parent(command.stdin(Stdio::null()).stdout(Stdio::piped()));
        let mut server =
            Self { process: command.spawn()?, url: format!("redis://127.0.0.1:{port}") };
        let log = server.process.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let mut lines = BufReader::new(log).lines().map_while(Result::ok);
        let is_ready = lines.any(|line| line.contains("Ready to accept connections"));
        if is_ready { Ok(server) } else { Err(io::Error::other("it exited during start-up")) }
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
