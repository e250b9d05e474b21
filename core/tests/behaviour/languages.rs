//! Processes in all languages contend for one lock. An oracle outside the library checks mutual
//! exclusion and that fencing tokens increase across languages. They also pass one saga on.
//!
//! A language that is not installed is left out and reported as an ignored test, or as a failed
//! test if `REQUIRE` names it.

use std::time::{Duration, Instant};

use leasehold_testkit::deployments::Target;
use leasehold_testkit::oracle::check_logs;
use leasehold_testkit::server::{RedisServer, RedisSetup, ServerKind};
use leasehold_testkit::suite::{Test, completion};
use leasehold_testkit::tier::Tier;
use leasehold_testkit::{Language, Process, cases, scaled, tempdir};

use crate::Case;

/// The languages that `make test` builds.
const BASIC: [Language; 4] = [Language::Rust, Language::Python, Language::Cli, Language::Node];

pub(crate) const ALL_LANGUAGES: &[Case] =
    cases![[Processes, Tokens]: available_languages_exclude_each_other;];

pub(crate) const BASIC_LANGUAGES: &[Case] =
    cases![[Processes, Tokens]: basic_languages_exclude_each_other;];

pub(crate) const FORK: &[Case] =
    cases![[Processes, Proxy, Python]: forked_child_leaves_parent_connections_alone;];

/// The number of times that each language acquires the lock.
fn rounds() -> usize {
    scaled(10, 200)
}

/// Returns a test per language that reports whether it is available, and the test that needs only one store.
pub(crate) fn tests() -> Vec<Test> {
    let test = |language: Language| {
        let tier = if BASIC.contains(&language) { Tier::Basic } else { Tier::Rest };
        let run = move || completion(language.name(), language.runner().map(drop));
        Test::new(tier, format!("languages::{}_is_available", language.name()), run)
    };
    let relay = Test::new(Tier::Rest, "languages::each_resumes_what_the_others_began", || {
        let server = RedisServer::start(&RedisSetup::new(ServerKind::Redis));
        completion("redis", server.map(|server| each_resumes_what_the_others_began(&server.url())))
    });
    let languages = Language::ALL.into_iter().filter(|language| *language != Language::Rust);
    languages.map(test).chain([relay]).collect()
}

fn basic_languages_exclude_each_other(store: &Target<'_>) {
    contend(store, &BASIC);
}

fn available_languages_exclude_each_other(store: &Target<'_>) {
    contend(store, &Language::ALL);
}

/// The saga goes round twice, so that each language reads the input and the results of every other.
fn each_resumes_what_the_others_began(url: &str) {
    let takes_part = |language: &Language| language.relay(url, 0, 0).is_ok();
    let languages: Vec<_> = Language::ALL.into_iter().filter(takes_part).collect();
    let mut values = "baton".to_owned();
    for (turn, language) in languages.repeat(2).into_iter().enumerate() {
        let (first, last) = (2 * turn, 2 * turn + 1);
        let mut relay = language.relay(url, 4 * languages.len(), last).expect("available");
        let mut process = Process::start(&mut relay);
        assert_eq!(process.wait_for(&format!("{first} ")), values, "{language:?}");
        values += " -";
        assert_eq!(process.wait_for(&format!("{last} ")), values, "{language:?}");
        values += &format!(" {}", language.name());
        assert!(process.finish().success(), "{language:?}: {:?}", process.lines());
    }
}

/// If the child had used or closed its parent's connections, the parent would have to reconnect.
fn forked_child_leaves_parent_connections_alone(store: &Target<'_>) {
    let python = Language::Python.runner().expect("Python is available");
    let (url, proxies) = store.behind_proxies();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../testkit/contenders/fork.py");
    let mut parent = Process::start(python.command(script).arg(&url));
    let expected = if store.deployment().survives_fork() { "acquired" } else { "FORKED" };
    assert_eq!(parent.wait_for("child"), expected);
    parent.wait_for("exited");
    let connections = || proxies.iter().map(|proxy| proxy.stats().accepted).sum::<u64>();
    let before = connections();
    parent.send_line("renew");
    parent.wait_for("renewed");
    assert_eq!(connections(), before);
}

fn contend(store: &Target<'_>, languages: &[Language]) {
    let excluded = store.deployment().excluded_language();
    let dir = tempdir("languages").expect("create a temporary directory");
    let languages = languages.iter().copied().filter(|language| Some(*language) != excluded);
    let available = languages.filter_map(|language| {
        let args = [store.url(), "contended", language.name()];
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
    // An orphaned lock would stay idle until its default ttl of 30 s has passed.
    assert!(result.longest_gap() < Duration::from_secs(25), "a lock was orphaned: {result}");
}
