//! Compares the stock records with the buyers' confirmations.

use leasehold::ErrorKind;

use crate::Result;
use crate::shard::{Shard, read_all};
use crate::stock::{ITEMS, total};

/// The buyers' view of the sale, by item.
#[derive(Default)]
pub(crate) struct Receipts {
    pub(crate) ordered: [usize; ITEMS],
    pub(crate) confirmed: [usize; ITEMS],
    /// The orders that certainly bought nothing. The remaining orders are in doubt.
    pub(crate) refused: [usize; ITEMS],
}

impl Receipts {
    /// Records an event: `ordered`, or a result of [`outcome`].
    pub(crate) fn record(&mut self, event: &str, item: usize) {
        match event {
            "ordered" => self.ordered[item] += 1,
            "confirmed" => self.confirmed[item] += 1,
            "refused" => self.refused[item] += 1,
            _ => {}
        }
    }

    /// Checks that all `units` of each item are accounted for, and that each confirmed order has a
    /// unit of its own. Returns the number of units sold. No worker may be running.
    pub(crate) async fn audit(&self, shards: &[Shard], units: usize) -> Result<usize> {
        let mut all_sold = 0;
        for item in 0..ITEMS {
            let records = read_all(shards, item).await?;
            let sold = total(&records, |stock| stock.sold);
            let available = total(&records, |stock| stock.available);
            let sent = total(&records, |stock| stock.sent.iter().sum());
            let received = total(&records, |stock| stock.received.iter().sum());
            if received > sent || sold + available + (sent - received) != units {
                return Err(format!("item {item} had {units} units, but has {records:?}").into());
            }
            let expected = self.confirmed[item]..=self.ordered[item] - self.refused[item];
            if !expected.contains(&sold) {
                return Err(format!("item {item}: {sold} sold, but buyers got {expected:?}").into());
            }
            all_sold += sold;
        }
        Ok(all_sold)
    }
}

/// Classifies the response to an order. Fails if further orders would fail too.
pub(crate) fn outcome(response: &leasehold::Result<bool>) -> leasehold::Result<&'static str> {
    match response {
        Ok(true) => Ok("confirmed"),
        Ok(false) => Ok("refused"),
        Err(error) if error.kind() == ErrorKind::Timeout => Ok("refused"),
        Err(error) if error.kind().is_retryable() => Ok("in-doubt"),
        Err(error) => Err(error.clone()),
    }
}
