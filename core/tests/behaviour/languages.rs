//! Processes in all languages contend for one lock. An oracle outside the library checks mutual
//! exclusion and that fencing tokens increase across languages.
//!
//! A language that is not installed is left out and reported as an ignored test, or as a failed
//! test if `REQUIRE` names it.

use std::time::{Duration, Instant};

use leasehold_testkit::contract::required;
use leasehold_testkit::oracle::check_logs;
use leasehold_testkit::{Language, Process, scaled, tempdir};
use libtest_mimic::{Completion, Failed, Trial};

use crate::deployment::Deployment;

/// The number of times that each language acquires the lock.
fn rounds() -> usize {
    scaled(10, 200)
}

pub(crate) fn trials() -> Vec<Trial> {
    let mut trials: Vec<Trial> = Language::ALL
        .into_iter()
        .map(|language| {
            Trial::ignorable_test(format!("{}_is_available", language.name()), move || {
                check_available(language)
            })
        })
        .collect();
    trials.push(Trial::test("sqlite::languages_exclude_each_other", || {
        let dir = tempdir("languages-store").expect("create a temporary directory");
        contend(&format!("sqlite://{}/locks.db", dir.path().display()), None);
        Ok(())
    }));
    trials
}

fn check_available(language: Language) -> Result<Completion, Failed> {
    match (language, language.runner()) {
        (Language::Rust, _) | (_, Ok(_)) => Ok(Completion::Completed),
        (_, Err(reason)) if required(language.name()) => {
            Err(format!("REQUIRE names {}: {reason}", language.name()).into())
        }
        (_, Err(reason)) => Ok(Completion::ignored_with(reason)),
    }
}

pub(crate) fn languages_exclude_each_other(store: &dyn Deployment) {
    contend(&store.url(), store.excluded_language());
}

/// If the child had used or closed its parent's connections, the parent would have to reconnect.
pub(crate) fn forked_child_leaves_parent_connections_alone(store: &dyn Deployment) {
    // `python_is_available` reports a missing Python.
    let Ok(python) = Language::Python.runner() else { return };
    let (url, proxies) = store.behind_proxies();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../testkit/contenders/fork.py");
    let mut parent = Process::start(python.command(script).arg(&url));
    let expected = if url.starts_with("zookeeper:") { "FORKED" } else { "acquired" };
    assert_eq!(parent.wait_for("child"), expected);
    parent.wait_for("exited");
    let connections = || proxies.iter().map(|proxy| proxy.stats().accepted).sum::<u64>();
    let before = connections();
    parent.send_line("renew");
    parent.wait_for("renewed");
    assert_eq!(connections(), before);
}

fn contend(url: &str, excluded: Option<Language>) {
    let dir = tempdir("languages").expect("create a temporary directory");
    let languages = Language::ALL.into_iter().filter(|language| Some(*language) != excluded);
    let available = languages.filter_map(|language| {
        let args = [url, "contended", language.name()];
        let mut command = language.contender(args, rounds(), dir.path()).ok()?;
        Some((language, Process::start(&mut command)))
    });
    let mut contenders: Vec<(Language, Process)> = available.collect();
    for (_, contender) in &contenders {
        contender.wait_for("ready");
    }
    let start = Instant::now();
    for (_, contender) in &mut contenders {
        contender.send_line("go");
    }
    for (language, contender) in &mut contenders {
        contender.wait_for("done");
        assert!(contender.finish().success(), "{language:?}: {:?}", contender.lines());
    }
    let result = check_logs(dir.path()).expect("read the oracle's logs");
    println!(
        "{result}; {:.1} s; {:?}",
        start.elapsed().as_secs_f64(),
        result.counts_by_contender()
    );
    assert!(result.is_clean(), "{:?} {:?}", result.overlaps, result.token_regressions);
    assert_eq!((result.ended, result.killed), ((rounds() * contenders.len()) as u64, 0));
    assert_eq!(result.counter, result.ended, "an increment was overwritten");
    assert_eq!(result.counts_by_contender().len(), contenders.len());
    // A lost notification costs at most one heartbeat, whereas an orphaned lock would cost the 30 s
    // ttl.
    let bound = leasehold::internal::HEARTBEAT_INTERVAL + Duration::from_secs(5);
    assert!(result.longest_gap() <= bound, "the lock was idle for too long: {result}");
}
