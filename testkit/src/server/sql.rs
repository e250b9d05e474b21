//! A real PostgreSQL, MariaDB or MySQL server.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::process::Signal;
use tempfile::TempDir;

use super::daemon::Daemon;
use super::ports::free_port;
use super::{certificates, locate, unprivileged};

/// Another process can take a port between the check and the server's start.
const MAX_START_TRIES: u32 = 20;

/// A SQL database product.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SqlKind {
    /// PostgreSQL.
    Postgres,
    /// MariaDB.
    MariaDb,
    /// MySQL, which takes about 10 seconds to start.
    Mysql,
}

impl SqlKind {
    /// Returns the options with which a server keeps its data on disk, and flushes each commit.
    #[must_use]
    pub const fn durable_options(self) -> &'static [&'static str] {
        match self {
            Self::Postgres => &["--fsync=on"],
            Self::Mysql | Self::MariaDb => &["--innodb-flush-log-at-trx-commit=1"],
        }
    }

    /// The products that start quickly.
    pub const ALL: [Self; 2] = [Self::Postgres, Self::MariaDb];

    /// Returns the name used by `REQUIRE` and `scripts/servers`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Postgres => "postgresql",
            Self::MariaDb => "mariadb",
            Self::Mysql => "mysql",
        }
    }

    /// Returns the URL scheme.
    #[must_use]
    pub fn scheme(self) -> &'static str {
        match self {
            Self::Postgres => "postgres",
            Self::MariaDb | Self::Mysql => "mysql",
        }
    }

    fn ready_message(self) -> &'static str {
        match self {
            Self::Postgres => "database system is ready to accept",
            Self::MariaDb | Self::Mysql => "ready for connections",
        }
    }

    /// Returns the signal that immediately terminates the server and its children. SIGKILL would
    /// leave PostgreSQL's backend processes and shared memory behind.
    fn exit_signal(self) -> Signal {
        match self {
            Self::Postgres => Signal::QUIT,
            Self::MariaDb | Self::Mysql => Signal::KILL,
        }
    }
}

/// A server on 127.0.0.1 with an empty database `leasehold`, and a superuser `leasehold` without a
/// password. Other users need a password.
///
/// It does not sync to disk, so its data survives a server crash but not a system crash. It is
/// terminated on drop, or by the kernel if the test process dies.
#[derive(Debug)]
pub struct SqlServer {
    kind: SqlKind,
    bin_dir: PathBuf,
    port: u16,
    tls: bool,
    options: &'static [&'static str],
    // Declared before the directories, so that the process exits before they are removed.
    running: Mutex<Option<Daemon>>,
    dir: TempDir,
    _copy: Option<TempDir>,
}

impl SqlServer {
    /// Creates a database, starts the server and waits until it is ready. This takes 1 to 3
    /// seconds.
    ///
    /// # Errors
    /// If the server is not available on this machine.
    ///
    /// # Panics
    /// If the server fails to start.
    pub fn start(kind: SqlKind) -> Result<Self, String> {
        Self::start_with_options(kind, &[])
    }

    /// Like [`start`](Self::start), with command-line options that override the defaults.
    ///
    /// # Errors
    /// If the server is not available on this machine.
    pub fn start_with_options(
        kind: SqlKind,
        options: &'static [&'static str],
    ) -> Result<Self, String> {
        Self::launch(kind, false, options, Self::initialize)
    }

    /// Like [`start`](Self::start), but the server also offers TLS, with a certificate for
    /// `localhost`. Its directory contains `ca.crt`, `client.crt` and `client.key`.
    ///
    /// # Errors
    /// If the server is not available on this machine.
    pub fn start_with_tls(kind: SqlKind) -> Result<Self, String> {
        Self::launch(kind, true, &[], |server| {
            server.initialize();
            certificates::write(server.dir(), &["localhost".to_owned()]);
            let key = server.dir().join("server.key");
            std::fs::set_permissions(&key, PermissionsExt::from_mode(0o600)).expect("hide the key");
            unprivileged::chown(&key);
        })
    }

    /// Starts a streaming replica of this PostgreSQL server, which is restarted to copy its data.
    ///
    /// # Panics
    /// If either server fails to start.
    #[must_use]
    pub fn start_standby(&self) -> Self {
        let copy = |standby: &Self| {
            self.kill();
            let mut command = Command::new("cp");
            command.arg("-a").arg(self.data_dir()).arg(standby.data_dir());
            run_to_completion(command);
            self.restart();
            let primary =
                format!("primary_conninfo = 'host=127.0.0.1 port={} user=leasehold'", self.port);
            standby.write_file("data/postgresql.auto.conf", &primary);
            standby.write_file("data/standby.signal", "");
        };
        Self::launch(self.kind, false, self.options, copy).expect("the server is available")
    }

    fn launch(
        kind: SqlKind,
        tls: bool,
        options: &'static [&'static str],
        initialize: impl FnOnce(&Self),
    ) -> Result<Self, String> {
        let (bin_dir, copy) = unprivileged::accessible_bin_dir(locate::bin_dir(kind.name())?)?;
        let is_durable = options == kind.durable_options();
        let tempdir = if is_durable { crate::tempdir } else { crate::tempdir_in_memory };
        let dir = tempdir(kind.name()).map_err(|error| error.to_string())?;
        unprivileged::chown(dir.path());
        let running = Mutex::new(None);
        let mut server = Self { kind, bin_dir, port: 0, tls, options, running, dir, _copy: copy };
        initialize(&server);
        let (daemon, port) = start_on_free_port(kind.name(), |port| server.spawn(port));
        *server.lock() = Some(daemon);
        server.port = port;
        Ok(server)
    }

    /// Connects as the superuser.
    #[cfg(feature = "sql")]
    #[must_use]
    pub fn connect(&self) -> super::SqlConnection {
        super::SqlConnection::open(&self.url())
    }

    /// Returns the database product.
    #[must_use]
    pub fn kind(&self) -> SqlKind {
        self.kind
    }

    /// Returns `postgres://leasehold@127.0.0.1:PORT/leasehold`, or the `mysql://` equivalent.
    #[must_use]
    pub fn url(&self) -> String {
        format!("{}://leasehold@127.0.0.1:{}/leasehold", self.kind.scheme(), self.port)
    }

    /// Returns the port.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the server's directory.
    #[must_use]
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Terminates the server without a clean shutdown if it is running, and waits for it to exit.
    pub fn kill(&self) {
        *self.lock() = None;
    }

    /// Terminates the server if it is running, and starts it on the same port with the same data.
    ///
    /// # Panics
    /// If the server fails to start.
    pub fn restart(&self) {
        let mut running = self.lock();
        // The old process must release the port and the data directory first.
        *running = None;
        *running =
            Some(self.spawn(self.port).unwrap_or_else(|log| panic!("failed to restart:\n{log}")));
    }

    fn lock(&self) -> MutexGuard<'_, Option<Daemon>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Creates the data directory with an empty database.
    fn initialize(&self) {
        let data = self.data_dir();
        std::fs::create_dir(&data).expect("create the data directory");
        unprivileged::chown(&data);
        match self.kind {
            SqlKind::Postgres => {
                let mut command = self.command("initdb");
                command.args(["--username=leasehold", "--auth=trust", "--encoding=UTF8"]);
                command.args(["--locale=C", "--no-sync", "--pgdata"]).arg(&data);
                run_to_completion(command);
                // `initdb` creates only the default databases.
                let mut command = self.command("postgres");
                command.args(["--single", "-F", "-D"]).arg(&data).arg("postgres");
                command.stdin(self.write_file("bootstrap.sql", "CREATE DATABASE leasehold\n"));
                run_to_completion(command);
                let access = "host all,replication leasehold 127.0.0.1/32 trust\n\
                              local all leasehold trust\n\
                              host all all 127.0.0.1/32 scram-sha-256\n";
                self.write_file("data/pg_hba.conf", access);
            }
            SqlKind::Mysql => {
                let mut command = self.mysql_command();
                command.arg("--initialize-insecure");
                run_to_completion(command);
            }
            SqlKind::MariaDb => {
                // This replicates mariadb-install-db, which needs more than the server package.
                std::fs::create_dir(data.join("mysql"))
                    .expect("create the system schema directory");
                let mut sql = "USE mysql;\nSET @auth_root_socket = NULL;\n".to_owned();
                sql += "SET @skip_auth_anonymous = 1;\n";
                for part in ["mysql_system_tables.sql", "mysql_system_tables_data.sql"] {
                    let path = self.base_dir().join("share/mysql").join(part);
                    sql += &std::fs::read_to_string(path).expect("read the bootstrap SQL");
                }
                unprivileged::chown(&data.join("mysql"));
                let mut command = self.mysql_command();
                command.args(["--bootstrap", "--log-warnings=0"]);
                command.stdin(self.write_file("bootstrap.sql", &sql));
                run_to_completion(command);
            }
        }
    }

    /// Starts the process and waits until it accepts connections. Returns its log on failure.
    fn spawn(&self, port: u16) -> Result<Daemon, String> {
        let mut command = match self.kind {
            SqlKind::Postgres => {
                let mut command = self.command("postgres");
                command.arg("-D").arg(self.data_dir()).arg("-F").args(["-p", &port.to_string()]);
                for option in [
                    "listen_addresses=127.0.0.1",
                    "unix_socket_directories=",
                    "max_connections=500",
                    "jit=off",
                    "lc_messages=C",
                ] {
                    command.args(["-c", option]);
                }
                if self.tls {
                    command.arg("--ssl=on");
                    command.args(self.tls_options([
                        "ssl_ca_file",
                        "ssl_cert_file",
                        "ssl_key_file",
                    ]));
                }
                command
            }
            SqlKind::MariaDb | SqlKind::Mysql => {
                let user = "CREATE DATABASE IF NOT EXISTS leasehold;\n\
                            CREATE USER IF NOT EXISTS leasehold@'127.0.0.1';\n\
                            GRANT ALL ON *.* TO leasehold@'127.0.0.1' WITH GRANT OPTION;\n";
                drop(self.write_file("init.sql", user));
                let socket = self.dir.path().join("socket");
                let mut command = self.mysql_command();
                command.arg(format!("--port={port}"));
                command.args([
                    "--bind-address=127.0.0.1",
                    "--skip-name-resolve",
                    "--max-connections=500",
                ]);
                command.arg(format!("--socket={}", socket.display()));
                command.arg(format!("--init-file={}", self.dir.path().join("init.sql").display()));
                if self.tls {
                    command.args(self.tls_options(["ssl-ca", "ssl-cert", "ssl-key"]));
                }
                command
            }
        };
        command.args(self.options).current_dir(self.dir.path());
        let daemon = Daemon::start_with(command, self.kind.exit_signal())
            .map_err(|error| format!("{}: {error}", self.kind.name()))?;
        daemon.wait_for(self.kind.ready_message())?;
        Ok(daemon)
    }

    fn base_dir(&self) -> PathBuf {
        self.bin_dir.parent().unwrap_or(Path::new("/")).join("usr")
    }

    /// Returns the `options` that name the CA certificate, the server's certificate and its key.
    fn tls_options(&self, options: [&str; 3]) -> Vec<String> {
        let files = options.into_iter().zip(["ca.crt", "server.crt", "server.key"]);
        files
            .map(|(option, file)| format!("--{option}={}", self.dir().join(file).display()))
            .collect()
    }

    /// Returns the command for MariaDB or MySQL, with the options that all its modes need.
    fn mysql_command(&self) -> Command {
        let is_mariadb = self.kind == SqlKind::MariaDb;
        let mut command = self.command(if is_mariadb { "mariadbd" } else { "mysqld" });
        command.arg("--no-defaults").arg(format!("--datadir={}", self.data_dir().display()));
        // At startup, a server deletes the temporary tables in this directory, including others'.
        command.arg(format!("--tmpdir={}", self.dir().display()));
        // Containers may forbid native AIO.
        command.arg("--innodb-use-native-aio=0");
        command.args(["--innodb-flush-log-at-trx-commit=0", "--performance-schema=OFF"]);
        // Far from UTC, because nothing may depend on the time zone.
        command.arg("--default-time-zone=+09:00");
        if is_mariadb {
            command.arg(format!("--basedir={}", self.base_dir().display()));
            command.arg("--innodb-log-file-size=8M");
        } else {
            command.args(["--innodb-redo-log-capacity=32M", "--skip-log-bin", "--mysqlx=OFF"]);
            command.args(["--auto-generate-certs=OFF", "--secure-file-priv=NULL"]);
        }
        command
    }

    fn command(&self, program: &str) -> Command {
        unprivileged::command(&self.bin_dir.join(program), self.kind.exit_signal())
    }

    /// Writes a file in the server's directory, and opens it for reading.
    fn write_file(&self, name: &str, content: &str) -> std::fs::File {
        let path = self.dir.path().join(name);
        std::fs::write(&path, content).expect("write the file");
        unprivileged::chown(&path);
        std::fs::File::open(&path).expect("reopen the file")
    }
}

/// Calls `spawn` with free ports until the server starts, and returns it with its port.
pub(super) fn start_on_free_port(
    name: &str,
    spawn: impl Fn(u16) -> Result<Daemon, String>,
) -> (Daemon, u16) {
    for port in (0..MAX_START_TRIES).map(|_| free_port()) {
        match spawn(port) {
            Ok(daemon) => return (daemon, port),
            Err(log) => assert!(log.contains("in use"), "{name} failed to start:\n{log}"),
        }
    }
    panic!("no free port after {MAX_START_TRIES} tries");
}

fn run_to_completion(mut command: Command) {
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let [out, err] =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    assert!(output.status.success(), "{command:?} failed:\n{out}{err}");
}
