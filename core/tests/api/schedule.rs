//! What is due when, beside a plain map of the same.

use std::collections::BTreeMap;

use leasehold::sys::BootTime;
use leasehold::watchdog::{EntryId, Schedule};
use leasehold_testkit::property;
use proptest::prelude::*;

#[derive(Clone, Debug)]
enum Plan {
    Set(u64, u64),
    Remove(u64),
    Take(u64),
}

#[test]
fn a_schedule_gives_each_entry_once_in_time() {
    let plan = prop_oneof![
        3 => (0_u64..12, 0_u64..40).prop_map(|(id, at)| Plan::Set(id, at)),
        1 => (0_u64..12).prop_map(Plan::Remove),
        2 => (0_u64..45).prop_map(Plan::Take),
    ];
    property(500, &proptest::collection::vec(plan, 1..80), |plans: &Vec<Plan>| {
        let (mut schedule, mut naive) = (Schedule::default(), BTreeMap::<EntryId, u64>::new());
        // The entry of each number, and those that were removed: another may lie where they did.
        let (mut ids, mut gone) = (BTreeMap::new(), Vec::new());
        for plan in plans {
            match *plan {
                Plan::Set(number, at) => {
                    let id = *ids.entry(number).or_insert_with(|| schedule.add(|_| number).0);
                    schedule.set(id, BootTime::from_nanos(at));
                    naive.insert(id, at);
                }
                Plan::Remove(number) => {
                    let Some(id) = ids.remove(&number) else { continue };
                    assert_eq!(schedule.remove(id), Some(number));
                    naive.remove(&id);
                    gone.push(id);
                }
                Plan::Take(now) => {
                    let mut due: Vec<(u64, EntryId)> = naive
                        .iter()
                        .filter(|(_, at)| **at <= now)
                        .map(|(id, at)| (*at, *id))
                        .collect();
                    due.sort_unstable();
                    let taken = schedule.take_due(BootTime::from_nanos(now));
                    let expected: Vec<EntryId> = due.iter().map(|(_, id)| *id).collect();
                    if taken != expected {
                        return Err(format!("due at {now}: {taken:?}, not {expected:?}"));
                    }
                    naive.retain(|_, at| *at > now);
                }
            }
            for id in &gone {
                schedule.set(*id, BootTime::default());
                assert_eq!((schedule.get_mut(*id).copied(), schedule.remove(*id)), (None, None));
            }
            let next = naive.values().min().map(|at| BootTime::from_nanos(*at));
            if schedule.next() != next || schedule.iter().count() != ids.len() {
                return Err(format!("next is {:?}, not {next:?}", schedule.next()));
            }
        }
        Ok(())
    });
}
