//! One lock, contended for in every language at once: they exclude each other by the word of an oracle
//! outside the library, and their fences are of one line.
//!
//! A face that this machine lacks is left out of the run, and counted as an ignored test, or as a
//! failed one where `REQUIRE` names it.

use std::time::{Duration, Instant};

use leasehold_testkit::contract::required;
use leasehold_testkit::oracle::check_logs;
use leasehold_testkit::server::{RedisSetup, ServerKind, on_redis};
use leasehold_testkit::{Language, Process, scaled, tempdir};
use libtest_mimic::{Completion, Failed, Trial};

/// How often each face takes the lock.
fn rounds() -> usize {
    scaled(40, 200)
}

pub(crate) fn trials() -> Vec<Trial> {
    let mut trials: Vec<Trial> = Language::ALL
        .into_iter()
        .map(|face| {
            Trial::ignorable_test(format!("{}_takes_part", face.name()), move || is_here(face))
        })
        .collect();
    trials.push(Trial::test("all_faces_on_sqlite", || {
        let folder = tempdir("faces-store").expect("a folder");
        contend(&format!("sqlite://{}/locks.db", folder.path().display()));
        Ok(())
    }));
    trials.push(Trial::ignorable_test("all_faces_on_redis", || {
        on_redis(&RedisSetup::new(ServerKind::Redis), |server| contend(&server.url()))
    }));
    #[cfg(feature = "etcd")]
    trials.push(Trial::ignorable_test("all_faces_on_etcd", || {
        leasehold_testkit::server::on_etcd(contend)
    }));
    trials
}

fn is_here(face: Language) -> Result<Completion, Failed> {
    match (face, face.runner()) {
        (Language::Rust, _) | (_, Ok(_)) => Ok(Completion::Completed),
        (_, Err(why)) if required(face.name()) => {
            Err(format!("REQUIRE names {}: {why}", face.name()).into())
        }
        (_, Err(why)) => Ok(Completion::ignored_with(why)),
    }
}

fn contend(url: &str) {
    let folder = tempdir("faces").expect("a folder");
    let here = Language::ALL.into_iter().filter_map(|face| {
        let words = [url, "contended", face.name()];
        let mut command = face.contender(words, rounds(), folder.path()).ok()?;
        Some((face, Process::start(&mut command)))
    });
    let mut contenders: Vec<(Language, Process)> = here.collect();
    for (_, contender) in &contenders {
        contender.wait_for("ready");
    }
    let start = Instant::now();
    for (_, contender) in &mut contenders {
        contender.send_line("go");
    }
    for (face, contender) in &mut contenders {
        contender.wait_for("done");
        assert!(contender.finish().success(), "{face:?}: {:?}", contender.lines());
    }
    let verdict = check_logs(folder.path()).expect("the oracle's files");
    println!(
        "{verdict}; {:.1} s; {:?}",
        start.elapsed().as_secs_f64(),
        verdict.counts_by_contender()
    );
    assert!(verdict.is_clean(), "{:?} {:?}", verdict.overlaps, verdict.token_regressions);
    assert_eq!((verdict.ended, verdict.killed), ((rounds() * contenders.len()) as u64, 0));
    assert_eq!(verdict.counter, verdict.ended, "an increment was overwritten");
    assert_eq!(verdict.counts_by_contender().len(), contenders.len());
    // A lost wake-up costs at most a heartbeat, and an orphan would cost a ttl of 30 s.
    let bound = leasehold::options::HEARTBEAT_INTERVAL + Duration::from_secs(5);
    assert!(verdict.longest_gap() <= bound, "nobody held the lock for long: {verdict}");
}
