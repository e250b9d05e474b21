//! `make demo-dashboard`: runs a small contended workload on a temporary SQLite store, and serves
//! its dashboard until Ctrl-C. Arguments, such as `--listen ADDRESS`, are passed to `leasehold serve`.

mod workload;

use std::error::Error;
use std::process::{ExitCode, Stdio};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};

/// Makes this program run one role of the workload: `--worker ROLE URL`.
const WORKER_FLAG: &str = "--worker";

const POLICIES: &str = r#"
permissions.force_release = true

[operations.prefix."report:"]
release_after = "20s"
grace_period = "10s"
force_release = true

[operations.prefix."import:"]
recommend_ttl_after = 2
"#;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let result = match &arguments[..] {
        [flag, role, url] if flag == WORKER_FLAG => workload::run(role, url).await,
        _ => demo(&arguments).await,
    };
    if let Err(error) = &result {
        eprintln!("the demo failed: {error}");
    }
    ExitCode::from(u8::from(result.is_err()))
}

async fn demo(serve_arguments: &[String]) -> Result<(), Box<dyn Error>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let dir = tempfile::Builder::new().prefix("leasehold-demo-").tempdir()?;
    let url = format!("sqlite://{}/locks.db", dir.path().display());
    let config = dir.path().join("locks.toml");
    std::fs::write(&config, format!("stores.demo.url = {url:?}\n{POLICIES}"))?;
    let random = leasehold::raw::default_env()?.attempt_id();
    let token = format!("{:032x}", u128::from_be_bytes(*random.as_bytes()));

    let this_program = std::env::current_exe()?;
    let cli = this_program.with_file_name("leasehold");
    let mut server = Command::new(&cli)
        .args(["serve", "--interval", "1s", "--config"])
        .arg(&config)
        .args(serve_arguments)
        .env("LEASEHOLD_AUDIT", dir.path().join("audit.jsonl"))
        .env("LEASEHOLD_WRITE_TOKEN", &token)
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut output = BufReader::new(server.stdout.take().ok_or("the server has no output")?);
    let mut line = String::new();
    output.read_line(&mut line).await?;
    let address = line.trim().strip_prefix("listening on ").ok_or("the server did not start")?;

    let start_worker = |role: &&str| {
        Command::new(&this_program).args([WORKER_FLAG, role, &url]).kill_on_drop(true).spawn()
    };
    let mut children = workload::ROLES.iter().map(start_worker).collect::<Result<Vec<_>, _>>()?;
    children.push(server);
    println!("dashboard    {address}");
    println!("write token  {token}");
    println!("terminal     {} top --store {url}\n", cli.display());
    println!(
        "report:daily is stuck, and two transfers are deadlocked. Try to fix them. Ctrl-C exits."
    );

    let result = tokio::select! {
        biased;
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
        _ = output.read_u8() => Err("the server exited".into()),
    };
    // Wait for the children, so that none writes to the directory while it is removed.
    for child in &mut children {
        child.kill().await?;
    }
    result
}
