//! A ticket cannot be edited into another lease.

use leasehold::{ErrorKind, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::deployments::Target;

use crate::common::support::{TTL, acquire, connect};

pub(crate) const CASES: &[crate::Case] = cases![[Transfer]: edited_ticket_is_rejected;];

/// Replaces one field, and corrects the checksum.
fn edit(ticket: &str, index: usize, value: &str) -> String {
    let mut fields: Vec<_> = ticket.split('.').collect();
    fields.pop();
    fields[index] = value;
    let body = fields.join(".");
    let digest = sha1_smol::Sha1::from(&body).digest().to_string();
    format!("{body}.{}", &digest[..12])
}

fn edited_ticket_is_rejected(store: &Target<'_>) {
    let client = connect(store.url());
    let lease = acquire(&client, "report", TTL);
    let ticket = block_on(lease.detach()).expect("a ticket");
    let other_ttl = (TTL / 2).as_nanos().to_string();
    for (index, value) in [(2, &*other_ttl), (3, "shared"), (3, "2%2F2"), (4, "REPORT")] {
        let error = block_on(client.resume(&edit(&ticket, index, value))).expect_err(value);
        assert_eq!(error.kind(), ErrorKind::Lost, "{value}: {error}");
    }
    let resumed = block_on(client.resume(&ticket)).expect("the original is still valid");
    assert_eq!(resumed.mode(), lease.mode());
}
