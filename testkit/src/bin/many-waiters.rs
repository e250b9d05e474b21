//! `many-waiters URL NAME COUNT` runs COUNT concurrent waiters for one lock in one process.
//!
//! It prints `granted TOKEN` for each waiter, in the order in which they started waiting, and then
//! `done`. On failure, it prints `error CODE MESSAGE` and exits.

use std::future::poll_fn;
use std::process::ExitCode;
use std::task::Poll;
use std::time::Duration;

use leasehold::{Error, block_on};

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [url, name, count] = &arguments[..] else {
        eprintln!("usage: many-waiters URL NAME COUNT");
        return ExitCode::from(2);
    };
    let Ok(count) = count.parse() else {
        eprintln!("many-waiters: {count} is not a number");
        return ExitCode::from(2);
    };
    match block_on(run_waiters(url, name, count)) {
        Ok(tokens) => {
            for token in tokens {
                println!("granted {token}");
            }
            println!("done");
            ExitCode::SUCCESS
        }
        Err(error) => {
            println!("error {} {error:?}", error.kind().code());
            ExitCode::FAILURE
        }
    }
}

/// Returns the fencing token of each waiter. Each releases the lock as soon as it is granted.
async fn run_waiters(url: &str, name: &str, count: usize) -> Result<Vec<u64>, Error> {
    let client = leasehold::connect(url)?;
    // Connect first, so that the waiters join the queue in order.
    client.ping().await?;
    let mut waiters: Vec<_> = (0..count)
        .map(|_| {
            let lock = client.lock(name).ttl(Duration::from_secs(60));
            Box::pin(async move {
                let lease = lock.acquire().await?;
                lease.check(Duration::ZERO)?;
                lease.release().await;
                Ok(lease.fencing_token().unwrap())
            })
        })
        .collect();
    let mut tokens: Vec<Option<u64>> = vec![None; count];
    poll_fn(move |context| {
        for (waiter, token) in waiters.iter_mut().zip(&mut tokens) {
            if token.is_none()
                && let Poll::Ready(result) = waiter.as_mut().poll(context)
            {
                match result {
                    Ok(granted) => *token = Some(granted),
                    Err(error) => return Poll::Ready(Err(error)),
                }
            }
        }
        match tokens.iter().copied().collect() {
            Some(all) => Poll::Ready(Ok(all)),
            None => Poll::Pending,
        }
    })
    .await
}
