//! The first Rust program: acquire a lock, use it, and release it.

use std::time::Duration;

fn main() -> leasehold::Result<()> {
    leasehold::block_on(async {
        let client = leasehold::connect_default()?;
        let lock = client.lock("invoice:42").ttl(Duration::from_secs(30));
        let lease = lock.wait(Duration::from_secs(5)).await?;
        println!("holding {} with fencing token {}", lease.name().as_str(), lease.fencing_token()?);
        lease.release().await;
        Ok(())
    })
}
