//! `make demo`: two processes in each language that is built here contend for one lock. The
//! store is SQLite, or Redis if WebAssembly takes part. One holder is killed with -9, one is paused beyond its lease and goes on. It shows live who holds
//! what with its fence, and ends with what was checked, by means outside the library.
//!
//! The demo only gives orders and watches; which contender gets the lock is between them.

mod checks;
mod contender;
mod redis;
mod scenario;
mod screen;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use contender::Program;
use leasehold_testkit::{Face, swift_program};
use redis::Redis;
use scenario::{Halt, Scenario};
use screen::Screen;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Interrupted by Ctrl-C, as a shell tells it.
const INTERRUPTED: u8 = 130;

// One thread, and it stays: the contenders are bound to the life of the thread that starts them.
#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    match demo().await {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(Halt::Interrupted) => {
            eprintln!("interrupted; no contender is left");
            ExitCode::from(INTERRUPTED)
        }
        Err(Halt::Failed(why)) => {
            eprintln!("the demo failed: {why}");
            ExitCode::FAILURE
        }
    }
}

/// Whether all checks passed.
async fn demo() -> Result<bool, Halt> {
    // Before the first child: a signal that comes meanwhile must find the handlers.
    let signals = Signals::install()?;
    let mut programs = programs().map_err(Halt::Failed)?;
    let mut redis = None;
    for face in OPTIONAL {
        let program = optional_program(face).and_then(|program| {
            if face == Face::Wasm {
                redis = Some(Redis::start().map_err(|cause| format!("no redis-server: {cause}"))?);
            }
            Ok(program)
        });
        match program {
            Ok(program) => programs.push(program),
            Err(why) => println!("left out: {} ({why})", face.name()),
        }
    }
    let folder = tempfile::Builder::new()
        .prefix("leasehold-demo-")
        .tempdir()
        .map_err(|cause| Halt::Failed(format!("no temporary folder: {cause}")))?;
    fs::write(folder.path().join("counter"), "0")?;
    let url = match &redis {
        Some(redis) => redis.url.clone(),
        None => format!("sqlite://{}/locks.db", folder.path().display()),
    };
    let screen = Screen::new(&format!("lock {}, ttl 2 s, on {url}", scenario::LOCK));

    let mut scenario = Scenario::start(&programs, &url, folder.path(), screen)?;
    let observed = tokio::select! {
        // The scenario owns the contenders: dropping it, which a signal does, kills them.
        observed = scenario.play() => observed?,
        () = signals.any() => return Err(Halt::Interrupted),
    };
    let verdict = leasehold_testkit::oracle::judge(folder.path())?;
    Ok(checks::report(&checks::check(&observed, &verdict)))
}

/// The programs of the contenders, or what is missing.
fn programs() -> Result<Vec<Program>, String> {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let built = std::env::current_exe().map_err(|cause| cause.to_string())?;
    let built = built.parent().unwrap_or(Path::new(".")).to_owned();
    let named = |variable: &str, default: PathBuf| {
        std::env::var_os(variable).map_or(default, PathBuf::from)
    };
    let python = named("LEASEHOLD_PYTHON", here.join("../.venv/bin/python"));
    let command = named("LEASEHOLD_CLI", built.join("leasehold"));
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

/// The languages that take part if they are built. `make demo` builds only Node's package, because
/// the others need large downloads.
const OPTIONAL: [Face; 4] = [Face::Node, Face::Kotlin, Face::Swift, Face::Wasm];

/// Returns the contender of an optional language, or the reason why there is none.
fn optional_program(face: Face) -> Result<Program, String> {
    let runner = face.runner()?;
    let contender = match face {
        Face::Kotlin => "demo.ContenderKt".into(),
        Face::Swift => swift_program("demo-contender").into_os_string(),
        _ => Path::new(env!("CARGO_MANIFEST_DIR")).join("contender.mjs").into_os_string(),
    };
    let built = std::env::current_exe().map_err(|cause| cause.to_string())?;
    let start = Program::new(face.name(), runner.path).with_path_to(&[&built]);
    Ok(runner.arguments.into_iter().chain([contender]).fold(start, Program::argument))
}

/// What ends the demo early.
struct Signals(Vec<Signal>);

impl Signals {
    fn install() -> std::io::Result<Self> {
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        kinds.into_iter().map(signal).collect::<Result<_, _>>().map(Self)
    }

    /// Completes at the first of them.
    async fn any(mut self) {
        std::future::poll_fn(|context| {
            let came = self.0.iter_mut().any(|signal| signal.poll_recv(context).is_ready());
            if came { std::task::Poll::Ready(()) } else { std::task::Poll::Pending }
        })
        .await;
    }
}
