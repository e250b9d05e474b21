//! Starts programs in each supported language, using the locally built packages.
//!
//! A language may be unavailable on a machine. The functions then return the reason, and the caller
//! decides whether to skip or fail.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::binary;

/// A language binding under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Language {
    /// The Rust library.
    Rust,
    /// The Python package, run by `LEASEHOLD_PYTHON`.
    Python,
    /// The `leasehold` CLI, run from a shell script.
    Cli,
    /// The Node package, run by `LEASEHOLD_NODE` or the `node` on PATH.
    Node,
    /// The Kotlin package, run by the JVM in `JAVA_HOME` or on PATH.
    Kotlin,
    /// The Swift package, whose programs are native executables.
    Swift,
    /// The Go package, whose programs are native executables.
    Go,
    /// The WebAssembly package, run by Node. It does not support SQLite or etcd.
    Wasm,
}

/// An interpreter with its arguments.
#[derive(Clone, Debug)]
pub struct Runner {
    /// The path of the interpreter.
    pub path: PathBuf,
    /// The arguments that precede the program.
    pub arguments: Vec<OsString>,
}

impl Runner {
    /// Returns a command that runs `program`, which is a file path or, for Kotlin, a class name.
    #[must_use]
    pub fn command(&self, program: impl Into<OsString>) -> Command {
        let mut command = Command::new(&self.path);
        command.args(&self.arguments).arg(program.into());
        command
    }
}

impl Language {
    /// All languages.
    pub const ALL: [Self; 8] = [
        Self::Rust,
        Self::Python,
        Self::Cli,
        Self::Node,
        Self::Kotlin,
        Self::Swift,
        Self::Go,
        Self::Wasm,
    ];

    /// Returns the name used in the `REQUIRE` environment variable.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Rust => "rust",
            Self::Python => "python",
            Self::Cli => "cli",
            Self::Node => "node",
            Self::Kotlin => "kotlin",
            Self::Swift => "swift",
            Self::Go => "go",
            Self::Wasm => "wasm",
        }
    }

    /// Returns the runner for this language.
    ///
    /// # Errors
    /// If the interpreter or the built package is missing.
    pub fn runner(self) -> Result<Runner, String> {
        match self {
            Self::Rust => Err("Rust binaries need no runner".to_owned()),
            Self::Python => python(),
            Self::Cli => Ok(Runner { path: "/bin/sh".into(), arguments: Vec::new() }),
            Self::Node => node(["node/dist/index.mjs", "node/binaries"], "build-node"),
            Self::Kotlin => kotlin(),
            Self::Swift => compiled(&swift_program("test-contender"), "build-swift"),
            Self::Go => compiled(&go_program("test-contender"), "build-go"),
            Self::Wasm => node(
                ["bindings/wasm/dist/generated", "bindings/wasm/node_modules/ioredis"],
                "build-wasm",
            ),
        }
    }

    /// Returns the command for this language's contender. The contender acquires the lock `name` at
    /// `url` `count` times, and logs each critical section in `dir` for the
    /// [oracle](crate::oracle).
    ///
    /// It prints `ready`, waits for a line on stdin, and prints `done` at the end.
    ///
    /// # Errors
    /// If the language is unavailable or does not support the store.
    ///
    /// # Panics
    /// If a required Rust binary fails to build.
    pub fn contender(
        self,
        [url, name, id]: [&str; 3],
        count: usize,
        dir: &Path,
    ) -> Result<Command, String> {
        let scripts = repository().join("testkit/contenders");
        let mut command = match self {
            Self::Rust => Command::new(binary("leasehold-testkit", "contender")),
            Self::Python => self.runner()?.command(scripts.join("contender.py")),
            Self::Cli => self.runner()?.command(scripts.join("contender.sh")),
            Self::Node => self.runner()?.command(scripts.join("contender.mjs")),
            Self::Kotlin => self.runner()?.command("contenders.ContenderKt"),
            Self::Swift => self.runner()?.command(swift_program("test-contender")),
            Self::Go => self.runner()?.command(go_program("test-contender")),
            Self::Wasm if url.starts_with("redis:") => {
                self.runner()?.command(scripts.join("contender.mjs"))
            }
            Self::Wasm => return Err("the WebAssembly package supports only Redis".to_owned()),
        };
        command.args([url, name, &count.to_string()]).arg(dir);
        match self {
            Self::Rust => command.args(["--who", id]),
            _ => command.arg(id),
        };
        if self == Self::Wasm {
            command.arg("--wasm");
        }
        if self == Self::Cli {
            command.env("LEASEHOLD", binary("leasehold-cli", "leasehold"));
        }
        // These languages cannot read the boot clock, so a helper binary logs the section.
        if !matches!(self, Self::Rust | Self::Python) {
            command.env("STEP", binary("leasehold-testkit-base", "oracle-step"));
        }
        Ok(command)
    }

    /// Returns the command that continues a saga of `steps` steps at `url`, up to the step `last`. See
    /// `contenders/relay.py`.
    ///
    /// # Errors
    /// If the language is unavailable, has no such program or does not support the store.
    pub fn relay(self, url: &str, steps: usize, last: usize) -> Result<Command, String> {
        let scripts = repository().join("testkit/contenders");
        let program = match self {
            Self::Python => scripts.join("relay.py"),
            Self::Node => scripts.join("relay.mjs"),
            Self::Wasm if url.starts_with("redis:") => scripts.join("relay.mjs"),
            Self::Kotlin => "contenders.relay.RelayKt".into(),
            Self::Swift => swift_program("test-relay"),
            Self::Go => go_program("test-relay"),
            Self::Rust | Self::Cli | Self::Wasm => return Err("it has no relay".to_owned()),
        };
        let mut command = self.runner()?.command(program);
        command.args([url, &steps.to_string(), &last.to_string(), self.name()]);
        command.args((self == Self::Wasm).then_some("--wasm"));
        Ok(command)
    }
}

fn python() -> Result<Runner, String> {
    let configured = std::env::var_os("LEASEHOLD_PYTHON").filter(|path| !path.is_empty());
    let path = configured
        .map(PathBuf::from)
        .ok_or("set LEASEHOLD_PYTHON to a Python that has the package")?;
    require_exists(&path).map(|()| Runner { path, arguments: Vec::new() })
}

/// Returns the path of a program of the Swift package.
#[must_use]
pub fn swift_program(name: &str) -> PathBuf {
    repository().join("bindings/swift/.build/bin").join(name)
}

/// Returns the path of a program of the Go package.
#[must_use]
pub fn go_program(name: &str) -> PathBuf {
    repository().join("bindings/go/.build").join(name)
}

fn compiled(program: &Path, target: &str) -> Result<Runner, String> {
    require_exists(program).map_err(|reason| format!("{reason}: `make {target}`"))?;
    Ok(Runner { path: "/usr/bin/env".into(), arguments: Vec::new() })
}

fn node(artifacts: [&str; 2], target: &str) -> Result<Runner, String> {
    let configured = std::env::var_os("LEASEHOLD_NODE").map(PathBuf::from);
    let path = configured.or_else(|| on_path("node")).ok_or("node is not on PATH")?;
    for artifact in artifacts {
        require_exists(&repository().join(artifact))
            .map_err(|reason| format!("{reason}: `make {target}`"))?;
    }
    Ok(Runner { path, arguments: Vec::new() })
}

fn kotlin() -> Result<Runner, String> {
    let home = std::env::var_os("JAVA_HOME").map(|home| PathBuf::from(home).join("bin/java"));
    let path = home.filter(|java| java.is_file()).or_else(|| on_path("java"));
    let path = path.ok_or("java is not on PATH")?;
    let target = repository().join("bindings/kotlin/target");
    let mut entries = Vec::new();
    for artifact in ["test-classes", "classes"] {
        entries.push(target.join(artifact));
        require_exists(&target.join(artifact))
            .map_err(|reason| format!("{reason}: `make build-kotlin`"))?;
    }
    let dependencies = std::fs::read_to_string(target.join("classpath")).map_err(|cause| {
        format!("bindings/kotlin/target/classpath: {cause}: `make build-kotlin`")
    })?;
    entries.extend(std::env::split_paths(dependencies.trim()));
    let classpath = std::env::join_paths(entries).map_err(|cause| cause.to_string())?;
    // These options reduce the startup time of short-lived programs.
    let options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"];
    let arguments = options.map(OsString::from).into_iter().chain([classpath]).collect();
    Ok(Runner { path, arguments })
}

fn repository() -> PathBuf {
    let manifest_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    manifest_dir.ancestors().nth(2).unwrap_or(manifest_dir).to_owned()
}

fn require_exists(path: &Path) -> Result<(), String> {
    if path.exists() { Ok(()) } else { Err(format!("{} is missing", path.display())) }
}

fn on_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).map(|dir| dir.join(name)).find(|file| file.is_file())
}
