//! Configuration of Redis test servers.

use std::fmt::Write as _;
use std::path::Path;

/// A Redis-compatible server product and version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerKind {
    /// Redis.
    Redis,
    /// Valkey.
    Valkey,
    /// Redis 6.2, the oldest supported version.
    Redis6,
    /// Redis 8.4 or newer, which has a compare-and-delete command.
    Redis8,
    /// Valkey 9 or newer, which has a compare-and-delete command.
    Valkey9,
}

impl ServerKind {
    /// The default versions of Redis and Valkey.
    pub const ALL: [Self; 2] = [Self::Redis, Self::Valkey];

    /// Returns the name used by `REQUIRE` and `scripts/servers`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Redis => "redis",
            Self::Valkey => "valkey",
            Self::Redis6 => "redis6",
            Self::Redis8 => "redis8",
            Self::Valkey9 => "valkey9",
        }
    }

    /// Returns the prefix of the `-server` and `-cli` binaries.
    pub(super) fn binary_prefix(self) -> &'static str {
        match self {
            Self::Redis | Self::Redis6 | Self::Redis8 => "redis",
            Self::Valkey | Self::Valkey9 => "valkey",
        }
    }
}

/// The configuration of a [`super::RedisServer`]. By default, it listens on 127.0.0.1 and does not
/// persist data.
#[derive(Clone, Debug)]
pub struct RedisSetup {
    pub(super) kind: ServerKind,
    pub(super) lines: Vec<String>,
    pub(super) tls: Option<Vec<String>>,
    pub(super) users: Vec<(String, String)>,
    pub(super) password: Option<String>,
    pub(super) socket: bool,
    pub(super) sentinel: bool,
    pub(super) cluster: bool,
    pub(super) env: Vec<(&'static str, std::path::PathBuf)>,
}

impl RedisSetup {
    /// Returns the default configuration for `kind`.
    #[must_use]
    pub fn new(kind: ServerKind) -> Self {
        let (lines, users) = (Vec::new(), Vec::new());
        let (socket, sentinel, cluster) = (false, false, false);
        Self {
            kind,
            lines,
            tls: None,
            users,
            password: None,
            socket,
            sentinel,
            cluster,
            env: Vec::new(),
        }
    }

    /// Appends a line to the configuration file. Later lines override earlier ones.
    #[must_use]
    pub fn line(mut self, line: &str) -> Self {
        self.lines.push(line.to_owned());
        self
    }

    /// Enables the append-only file, so that data survives a restart. It is not synced, because the
    /// page cache outlives the process, and a sync can take seconds on a busy disk.
    #[must_use]
    pub fn persistent(self) -> Self {
        self.line("appendonly yes").line("appendfsync no")
    }

    /// Adds a TLS port, with a certificate for 127.0.0.1 and localhost.
    #[must_use]
    pub fn tls(self) -> Self {
        self.tls_for(&["127.0.0.1", "localhost"])
    }

    /// Adds a TLS port, with a certificate for `names`.
    #[must_use]
    pub fn tls_for(mut self, names: &[&str]) -> Self {
        self.tls = Some(names.iter().map(ToString::to_string).collect());
        self
    }

    /// Adds a user with ACL `rules`, in the syntax of `ACL SETUSER`.
    ///
    /// # Panics
    /// If the name or password is not alphanumeric. They are used in URLs without escaping.
    #[must_use]
    pub fn user(mut self, name: &str, password: &str, rules: &str) -> Self {
        assert!(
            is_alphanumeric(name) && is_alphanumeric(password),
            "the name and password must be alphanumeric"
        );
        self.users.push((name.to_owned(), password.to_owned()));
        self.line(&format!("user {name} on >{password} {rules}"))
    }

    /// Sets the default user's password.
    ///
    /// # Panics
    /// If the password is not alphanumeric. It is used in URLs without escaping.
    #[must_use]
    pub fn password(mut self, password: &str) -> Self {
        assert!(is_alphanumeric(password), "the password must be alphanumeric");
        self.password = Some(password.to_owned());
        self.line(&format!("requirepass {password}"))
    }

    /// Makes the server read its wall clock from `clock`, which must outlive it.
    #[must_use]
    pub fn clock(mut self, clock: &super::ShiftedClock) -> Self {
        self.env.extend(clock.env());
        self
    }

    /// Also listens on a Unix socket.
    #[must_use]
    pub fn socket(mut self) -> Self {
        self.socket = true;
        self
    }

    /// Runs the server as a Sentinel that monitors nothing.
    #[must_use]
    pub fn sentinel(mut self) -> Self {
        self.sentinel = true;
        self
    }

    /// Runs the server as a cluster node without slots.
    #[must_use]
    pub fn cluster(mut self) -> Self {
        self.cluster = true;
        self.line("cluster-enabled yes")
    }

    /// Returns the contents of the configuration file.
    pub(super) fn config_file(&self, dir: &Path, port: u16, tls_port: Option<u16>) -> String {
        let path = |file: &str| dir.join(file).display().to_string();
        let mut file = format!(
            "bind 127.0.0.1\nport {port}\ndir {}\nsave \"\"\nappendonly no\ndaemonize no\n\
             logfile \"\"\n",
            dir.display()
        );
        if let Some(port) = tls_port {
            let (ca, certificate, key) = (path("ca.crt"), path("server.crt"), path("server.key"));
            let _ = write!(
                file,
                "tls-port {port}\ntls-ca-cert-file {ca}\ntls-cert-file {certificate}\n\
                 tls-key-file {key}\ntls-auth-clients no\n"
            );
        }
        if self.socket {
            let _ = writeln!(file, "unixsocket {}", path("socket"));
        }
        for line in &self.lines {
            let _ = writeln!(file, "{line}");
        }
        file
    }
}

fn is_alphanumeric(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric())
}
