//! Processes in all languages contend for one lock. An oracle outside the library checks mutual
//! exclusion and that fencing tokens increase across languages.
//!
//! A language that is not installed is left out and reported as an ignored test, or as a failed
//! test if `REQUIRE` names it.

use std::time::{Duration, Instant};

use leasehold_testkit::contract::required;
use leasehold_testkit::oracle::check_logs;
use leasehold_testkit::server::{RedisSetup, ServerKind, on_redis};
use leasehold_testkit::{Language, Process, scaled, tempdir};
use libtest_mimic::{Completion, Failed, Trial};

/// The number of times that each language acquires the lock.
fn rounds() -> usize {
    scaled(40, 200)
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
    trials.push(Trial::test("mutual_exclusion_on_sqlite", || {
        let dir = tempdir("languages-store").expect("create a temporary directory");
        contend(&format!("sqlite://{}/locks.db", dir.path().display()));
        Ok(())
    }));
    trials.push(Trial::ignorable_test("mutual_exclusion_on_redis", || {
        on_redis(&RedisSetup::new(ServerKind::Redis), |server| contend(&server.url()))
    }));
    #[cfg(feature = "etcd")]
    trials.push(Trial::ignorable_test("mutual_exclusion_on_etcd", || {
        leasehold_testkit::server::on_etcd(contend)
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

fn contend(url: &str) {
    let dir = tempdir("languages").expect("create a temporary directory");
    let available = Language::ALL.into_iter().filter_map(|language| {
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
    let bound = leasehold::options::HEARTBEAT_INTERVAL + Duration::from_secs(5);
    assert!(result.longest_gap() <= bound, "the lock was idle for too long: {result}");
}
