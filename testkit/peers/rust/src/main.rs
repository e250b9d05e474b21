//! `peer LIBRARY URL`: runs a third-party lock library, and executes commands from standard input.
//! The protocol is described in ../../README.md.

use std::io::BufRead;
use std::time::Duration;

use rslock::{Lock, LockError, LockManager};

type Failure = Box<dyn std::error::Error>;

/// rslock's default retry delay. It sleeps for a random fraction of this between attempts.
const RETRY_DELAY: Duration = Duration::from_millis(200);

struct Peer {
    manager: LockManager,
    lock: Option<Lock>,
}

impl Peer {
    async fn execute(&mut self, args: &[&str]) -> Result<&'static str, Failure> {
        match args {
            ["acquire", name, ttl, wait] => self.acquire(name, millis(ttl)?, millis(wait)?).await,
            ["acquire", ..] => Err("rslock does not support automatic renewal".into()),
            ["release"] => {
                self.lock.take().ok_or("nothing was acquired")?.release().await;
                // rslock does not report whether the lock was still held.
                Ok("unknown")
            }
            ["extend", ttl] => self.extend(millis(ttl)?).await,
            _ => Err(format!("unknown command: {args:?}").into()),
        }
    }

    async fn acquire(
        &mut self,
        name: &str,
        ttl: Duration,
        wait: Duration,
    ) -> Result<&'static str, Failure> {
        // rslock limits attempts, not time. An outer timeout could cancel a successful attempt, so
        // convert the wait to a number of attempts, using the mean delay.
        let attempts = 1 + wait.as_millis() / (RETRY_DELAY / 2).as_millis();
        self.manager.set_retry(u32::try_from(attempts)?, RETRY_DELAY);
        match self.manager.lock(name, ttl).await {
            Ok(lock) => {
                self.lock = Some(lock);
                Ok("held")
            }
            Err(LockError::Unavailable) => Ok("busy"),
            Err(other) => Err(other.into()),
        }
    }

    async fn extend(&mut self, ttl: Duration) -> Result<&'static str, Failure> {
        self.manager.set_retry(1, RETRY_DELAY);
        let lock = self.lock.as_ref().ok_or("nothing was acquired")?;
        match self.manager.extend(lock, ttl).await {
            Ok(extended) => {
                self.lock = Some(extended);
                Ok("extended")
            }
            Err(LockError::Unavailable) => Ok("not-held"),
            Err(other) => Err(other.into()),
        }
    }
}

fn millis(text: &str) -> Result<Duration, Failure> {
    Ok(Duration::from_millis(text.parse()?))
}

/// Returns rslock's version from Cargo.lock.
fn version() -> &'static str {
    let (_, rest) = include_str!("../../../../Cargo.lock")
        .split_once("name = \"rslock\"\nversion = \"")
        .unwrap_or_default();
    rest.split('"').next().unwrap_or_default()
}

fn main() -> Result<(), Failure> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [library, url] = &arguments[..] else { return Err("usage: peer rslock URL".into()) };
    if library != "rslock" {
        return Err(format!("unknown library {library}").into());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let client = redis::Client::open(url.as_str())?;
    // Check the connection first, because rslock connects lazily and reports an unreachable server
    // as a busy lock.
    runtime.block_on(async {
        let mut connection = client.get_multiplexed_async_connection().await?;
        redis::cmd("PING").query_async::<()>(&mut connection).await
    })?;
    let mut peer = Peer { manager: LockManager::from_clients(vec![client]), lock: None };
    println!("ready {}", version());
    for line in std::io::stdin().lock().lines() {
        let line = line?;
        let args: Vec<&str> = line.split_whitespace().collect();
        match runtime.block_on(peer.execute(&args)) {
            Ok(response) => println!("{response}"),
            Err(error) => println!("error {}", error.to_string().replace('\n', " ")),
        }
    }
    Ok(())
}
