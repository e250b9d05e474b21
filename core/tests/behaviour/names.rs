//! Names that are held at the same time must not collide.

use std::collections::BTreeSet;

use leasehold::{Client, Lease, ReleaseStatus, block_on};
use leasehold_testkit::deployments::Target;
use leasehold_testkit::seed;
use leasehold_testkit::{SeededRandom, cases, scaled};

use crate::common::seconds;

pub(crate) const CASES: &[crate::Case] = cases![[Listing]: held_names_do_not_collide;];

/// Returns names that differ only slightly: in case, whitespace, leading zeros, a NUL, Unicode
/// normalization, length, or characters that are special to a store.
fn similar_name(number: usize) -> String {
    let base = number / 20;
    match number % 20 {
        0 => format!("name {base}"),
        1 => format!("NAME {base}"),
        2 => format!(" name {base}"),
        3 => format!("name {base} "),
        4 => format!("name {base}\0"),
        5 => format!("name 0{base}"),
        6 => format!("n\u{e4}me {base}"),
        7 => format!("na\u{308}me {base}"),
        8 => format!("{{name}} {base}"),
        9 => format!("{{name {base}}}"),
        10 => format!("name:{base}"),
        11 => format!("name/{base}/"),
        12 => format!("name/{base}"),
        13 => format!("leasehold{{0}}:s:name {base}"),
        14 => format!("{}{base}", "long ".repeat(200)),
        15 => format!("{base}{}", "long ".repeat(200)),
        16 => format!("name % {base}"),
        17 => format!("name * {base}"),
        18 => format!("name ' {base}"),
        _ => format!("name \u{1F512}{base}"),
    }
}

/// Returns the names of all held locks.
fn held_names(client: &Client) -> BTreeSet<String> {
    let (mut all, mut after) = (BTreeSet::new(), None);
    loop {
        let page = block_on(client.list("", after.as_ref(), 2_000)).expect("list succeeds");
        let Some(last) = page.last() else { return all };
        after = Some(last.name.clone());
        all.extend(page.into_iter().map(|info| info.name.as_str().to_owned()));
    }
}

fn held_names_do_not_collide(target: &Target<'_>) {
    let count = scaled(400, 10_000);
    let [client, other] =
        [0; 2].map(|_| leasehold::connect(target.url()).expect("client is created"));
    let names: Vec<String> = (0..count).map(similar_name).collect();
    assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), count);
    let (owner, random) =
        (client.new_owner().expect("owner is created"), SeededRandom::new(seed()));
    let leases: Vec<Lease> = block_on(async {
        let mut leases = Vec::new();
        for (index, name) in names.iter().enumerate() {
            let lock = client.lock(name).ttl(seconds(300));
            // A collision causes re-entry if the lock has an owner, and a busy result otherwise.
            let lock = if index % 2 == 0 { lock.owner(owner) } else { lock };
            leases.push(
                lock.try_acquire().await.expect("store responds").expect("no name collision"),
            );
        }
        leases
    });
    assert_eq!(held_names(&other), names.iter().cloned().collect(), "each name is a separate lock");
    block_on(async {
        let free: Vec<bool> = (0..count).map(|_| random.below(2) == 0).collect();
        for (lease, _) in leases.iter().zip(&free).filter(|(_, free)| **free) {
            assert_eq!(lease.release().await, ReleaseStatus::Released);
        }
        for ((name, lease), free) in names.iter().zip(&leases).zip(free) {
            let other_lease =
                other.lock(name).ttl(seconds(300)).try_acquire().await.expect("store responds");
            assert_eq!(other_lease.is_ok(), free, "{name:?}");
            assert_eq!(lease.is_held(), !free, "{name:?}");
        }
    });
}
