//! A worker process of the drill. It prints each order and its outcome, until all is sold out.

use std::sync::Arc;

use tokio::task::JoinSet;

use crate::audit::outcome;
use crate::fault::Fault;
use crate::inventory::{self, BUYERS, Inventory};
use crate::stock::ITEMS;

#[derive(clap::Args)]
pub(crate) struct Worker {
    number: usize,
    urls: Vec<String>,
    #[arg(long)]
    fault: Option<Fault>,
}

impl Worker {
    pub(crate) async fn run(self) -> leasehold::Result<()> {
        if let Some(fault) = self.fault {
            fault.arm();
        }
        let inventory = inventory::connect(&self.urls, self.number)?;
        let buyers = (0..BUYERS).map(|buyer| buy_all(Arc::clone(&inventory), buyer));
        buyers.collect::<JoinSet<_>>().join_all().await.into_iter().collect()
    }
}

async fn buy_all(inventory: Arc<dyn Inventory>, buyer: usize) -> leasehold::Result<()> {
    let (mut orders, mut sold_out) = (inventory::orders(buyer), [false; ITEMS]);
    while sold_out.contains(&false)
        && let Some(item) = orders.find(|&item| !sold_out[item])
    {
        println!("ordered {item}");
        let response = inventory.buy(item).await;
        println!("{} {item}", outcome(&response)?);
        sold_out[item] = matches!(response, Ok(false));
    }
    Ok(())
}
