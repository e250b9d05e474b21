//! `make demo`: two processes in each built language contend for one lock. The store is SQLite, or
//! Redis if WebAssembly takes part. One holder is killed with SIGKILL, and another is paused until
//! its lease expires and then resumed. The demo shows each holder and its fencing token live, and
//! then checks the results without relying on the library.
//!
//! The demo only sends commands and observes. It does not choose which contender gets the lock.

mod checks;
mod contender;
mod redis;
mod scenario;
mod screen;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use contender::Program;
use leasehold_testkit_base::{Language, go_program, swift_program};
use redis::Redis;
use scenario::{DemoError, Scenario};
use screen::Screen;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The conventional exit status after Ctrl-C.
const EXIT_INTERRUPTED: u8 = 130;

// Contenders die with the thread that starts them, so they must be started on the main thread.
#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    match demo().await {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(DemoError::Interrupted) => {
            eprintln!("interrupted; no contender is left");
            ExitCode::from(EXIT_INTERRUPTED)
        }
        Err(DemoError::Failed(reason)) => {
            eprintln!("the demo failed: {reason}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the demo, and returns whether all checks passed.
async fn demo() -> Result<bool, DemoError> {
    // Install the handlers before starting any child, so that an early signal still cleans up.
    let signals = Signals::install()?;
    let mut programs = programs().map_err(DemoError::Failed)?;
    let mut redis = None;
    for language in OPTIONAL_LANGUAGES {
        let program = optional_program(language).and_then(|program| {
            if language == Language::Wasm {
                redis = Some(Redis::start().map_err(|cause| format!("no redis-server: {cause}"))?);
            }
            Ok(program)
        });
        match program {
            Ok(program) => programs.push(program),
            Err(reason) => println!("left out: {} ({reason})", language.name()),
        }
    }
    let dir = tempfile::Builder::new().prefix("leasehold-demo-").tempdir().map_err(|cause| {
        DemoError::Failed(format!("cannot create a temporary directory: {cause}"))
    })?;
    fs::write(dir.path().join("counter"), "0")?;
    let url = match &redis {
        Some(redis) => redis.url.clone(),
        None => format!("sqlite://{}/locks.db", dir.path().display()),
    };
    let screen = Screen::new(&format!("lock {}, ttl 2 s, on {url}", scenario::LOCK));

    let mut scenario = Scenario::start(&programs, &url, dir.path(), screen)?;
    let observed = tokio::select! {
        // After a signal, the scenario is dropped, which kills the contenders.
        observed = scenario.run() => observed?,
        () = signals.any() => return Err(DemoError::Interrupted),
    };
    let verdict = leasehold_testkit_base::oracle::check_logs(dir.path())?;
    Ok(checks::report(&checks::check(&observed, &verdict)))
}

/// Returns the contenders that always take part, or an error that names a missing executable.
fn programs() -> Result<Vec<Program>, String> {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let built = std::env::current_exe().map_err(|cause| cause.to_string())?;
    let built = built.parent().unwrap_or(Path::new(".")).to_owned();
    let env_or = |variable: &str, default: PathBuf| {
        std::env::var_os(variable).map_or(default, PathBuf::from)
    };
    let python = env_or("LEASEHOLD_PYTHON", here.join("../.venv/bin/python"));
    let command = env_or("LEASEHOLD_CLI", built.join("leasehold"));
    let rust = built.join("demo-contender");
    let step = built.join("oracle-step");
    for needed in [&python, &command, &rust, &step] {
        if !needed.is_file() {
            return Err(format!("{} is missing: `make demo` builds it", needed.display()));
        }
    }
    Ok(vec![
        Program::new("python", python).argument(here.join("contender.py")),
        Program::new("rust", rust),
        Program::new("shell", "sh")
            .argument(here.join("contender.sh"))
            .with_path_to(&[&command, &step]),
    ])
}

/// The languages that take part if they are built. `make demo` builds only Node's and Go's packages,
/// because the others need large downloads.
const OPTIONAL_LANGUAGES: [Language; 5] =
    [Language::Node, Language::Kotlin, Language::Swift, Language::Go, Language::Wasm];

/// Returns the contender of an optional language, or the reason why it is unavailable.
fn optional_program(language: Language) -> Result<Program, String> {
    let runner = language.runner()?;
    let contender = match language {
        Language::Kotlin => "demo.ContenderKt".into(),
        Language::Swift => swift_program("demo-contender").into_os_string(),
        Language::Go => go_program("demo-contender").into_os_string(),
        _ => Path::new(env!("CARGO_MANIFEST_DIR")).join("contender.mjs").into_os_string(),
    };
    let built = std::env::current_exe().map_err(|cause| cause.to_string())?;
    let start = Program::new(language.name(), runner.path).with_path_to(&[&built]);
    Ok(runner.arguments.into_iter().chain([contender]).fold(start, Program::argument))
}

/// The signals that interrupt the demo.
struct Signals(Vec<Signal>);

impl Signals {
    fn install() -> std::io::Result<Self> {
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        kinds.into_iter().map(signal).collect::<Result<_, _>>().map(Self)
    }

    /// Completes when any of the signals arrives.
    async fn any(mut self) {
        std::future::poll_fn(|context| {
            let received = self.0.iter_mut().any(|signal| signal.poll_recv(context).is_ready());
            if received { std::task::Poll::Ready(()) } else { std::task::Poll::Pending }
        })
        .await;
    }
}
