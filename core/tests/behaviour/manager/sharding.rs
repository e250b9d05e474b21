//! Sharding in the manager. The shards of a case are namespaces on the same servers.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::manager::{Config, LockConfig, Manager};
use leasehold::{Error, ErrorKind, Lease, Name, Result};
use leasehold_testkit::cases;

use crate::Case;
use crate::fixture::Fixture;

pub(super) const CASES: &[Case] = cases![
    with Fixture::run;
    [Kv, Listing]:
        clients_with_one_list_exclude_each_other,
        list_is_changed_offline,
        running_client_restores_a_lost_fingerprint_and_notices_a_new_one;
    // A memory store would lose its fingerprint with its last client.
    [Kv, Listing, Persistence]:
        other_lists_are_rejected,
        wrong_urls_are_rejected,
        unreachable_shard_is_not_routed_around,
        silent_shard_does_not_make_a_lock_look_busy;
    [Kv, Persistence]:
        one_of_two_racing_lists_wins;
];

pub(super) const STANDALONE: &[super::Standalone] =
    cases![assignment_is_stable_even_and_consistent, invalid_groups_are_rejected,];

const UNREACHABLE: &str = "redis://127.0.0.1:1";

/// Routes all names to a group of `shards`, which are pairs of a name and a URL.
fn config<'a>(shards: impl IntoIterator<Item = (&'a str, String)>) -> Config {
    let (mut config, mut names) = (Config::new(), Vec::new());
    for (name, url) in shards {
        config = config.store(name, url).expect("add a store");
        names.push(name);
    }
    let defaults = LockConfig::default().store("all");
    config.shards("all", names).expect("add a group").defaults(defaults)
}

fn open(config: Config) -> Manager {
    Manager::new(config).expect("a valid configuration")
}

fn manager(fixture: &Fixture<'_>, shards: &[&str]) -> Manager {
    open(config(shards.iter().map(|name| (*name, fixture.target.sibling_url(name)))))
}

fn name_on(manager: &Manager, shard: &str) -> String {
    let mut names = (0..1000).map(|index| format!("lock:{index}"));
    names.find(|name| manager.store_of(name).expect("route") == shard).expect("a name")
}

async fn try_on(manager: &Manager, shard: &str) -> Result<Option<Lease>> {
    manager.lock(&name_on(manager, shard))?.try_acquire().await.map(Result::ok)
}

async fn use_shard(manager: &Manager, shard: &str) -> Result<()> {
    manager.lock(&name_on(manager, shard))?.with_lock(async |_| ()).await
}

#[track_caller]
fn assert_error<T: std::fmt::Debug>(result: Result<T>, kind: ErrorKind, text: &str) {
    let error: Error = result.expect_err("an error");
    assert!(error.kind() == kind && error.message().contains(text), "{error:?}");
}

async fn clients_with_one_list_exclude_each_other(fixture: &Fixture<'_>) {
    let shards = ["a", "b", "c"];
    let (one, other) = (manager(fixture, &shards), manager(fixture, &["c", "a", "b"]));
    // Both clients establish the list concurrently, through every shard.
    let first_uses = shards.iter().flat_map(|it| [use_shard(&one, it), use_shard(&other, it)]);
    join_all(first_uses).await.into_iter().for_each(|result| result.expect("first use"));
    let mut leases = Vec::new();
    for shard in shards {
        let name = name_on(&one, shard);
        leases.push(one.lock(&name).expect("route").await.expect("acquire"));
        assert!(try_on(&other, shard).await.expect("try").is_none());
        let direct = leasehold::connect(&fixture.target.sibling_url(shard)).expect("connect");
        assert_eq!(direct.inspect(&name).await.expect("inspect").holder_count, 1);
    }
    let listed = other.list("lock:", None, 10).await.expect("list");
    let mut stores: Vec<_> = listed.iter().map(|lock| lock.store.as_str()).collect();
    stores.sort_unstable();
    assert_eq!(stores, shards);
}

async fn other_lists_are_rejected(fixture: &Fixture<'_>) {
    let reader = manager(fixture, &["b"]);
    assert!(reader.list("", None, 1).await.expect("a listing establishes no list").is_empty());
    use_shard(&manager(fixture, &["b", "c"]), "b").await.expect("first use");
    let (longer, shorter) = (manager(fixture, &["a", "b", "c"]), manager(fixture, &["c"]));
    let expected = r#"belongs to the shard list ["b", "c"]"#;
    // Shard "a" is empty, so only the others can reveal the mismatch.
    for (manager, shard) in [(&longer, "a"), (&longer, "b"), (&shorter, "c")] {
        assert_error(use_shard(manager, shard).await, ErrorKind::InvalidInput, expected);
        let name = name_on(manager, shard);
        assert_error(manager.is_locked(&name).await, ErrorKind::InvalidInput, expected);
    }
    assert_error(longer.list("", None, 1).await, ErrorKind::InvalidInput, expected);
    assert!(longer.health().await.iter().all(|health| health.error.is_some()));
    use_shard(&manager(fixture, &["a"]), "a").await.expect("the rejected client wrote nothing");
}

async fn one_of_two_racing_lists_wins(fixture: &Fixture<'_>) {
    let lists = [["a", "c"], ["b", "c"]];
    let race = || {
        join_all(lists.iter().map(async |list| use_shard(&manager(fixture, list), list[0]).await))
    };
    // The loser may have written to its first shard, which must not admit its next client.
    let outcomes = |results: Vec<Result<()>>| results.iter().map(Result::is_ok).collect::<Vec<_>>();
    let first = outcomes(race().await);
    assert_ne!(first[0], first[1]);
    assert_eq!(outcomes(race().await), first);
}

async fn wrong_urls_are_rejected(fixture: &Fixture<'_>) {
    let with_urls = |a, b| {
        open(config([("a", fixture.target.sibling_url(a)), ("b", fixture.target.sibling_url(b))]))
    };
    use_shard(&with_urls("a", "b"), "a").await.expect("first use");
    let swapped = use_shard(&with_urls("b", "a"), "a").await;
    assert_error(swapped, ErrorKind::InvalidInput, r#""a" has the URL of shard "b""#);
    let replaced = with_urls("a", "new");
    assert_error(use_shard(&replaced, "b").await, ErrorKind::StoreFailed, "has no shard list");
    // Accepting a replacement does not need the other shards to be idle.
    let _lease = try_on(&replaced, "a").await.expect("try").expect("free");
    assert_eq!(replaced.reshard(false).await.expect("reshard"), ["b"]);
    use_shard(&replaced, "b").await.expect("use the replacement");
}

async fn unreachable_shard_is_not_routed_around(fixture: &Fixture<'_>) {
    let partitioned =
        || open(config([("a", fixture.target.sibling_url("a")), ("b", UNREACHABLE.to_owned())]));
    let first_use = use_shard(&partitioned(), "a").await;
    assert_error(first_use, ErrorKind::StoreFailed, r#""b" has never responded"#);
    use_shard(&manager(fixture, &["a", "b"]), "a").await.expect("first use");
    let manager = partitioned();
    use_shard(&manager, "a").await.expect("use the reachable shard");
    assert_error(use_shard(&manager, "b").await, ErrorKind::StoreUnavailable, "");
    assert_error(manager.reshard(true).await, ErrorKind::StoreUnavailable, "");
}

async fn silent_shard_does_not_make_a_lock_look_busy(fixture: &Fixture<'_>) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("bind");
    let silent = format!("redis://{}", listener.local_addr().expect("an address"));
    let manager = open(config([("a", fixture.target.sibling_url("a")), ("b", silent)]));
    let lock = manager.lock(&name_on(&manager, "a")).expect("a lock");
    assert_error(
        lock.wait(Duration::from_millis(500)).await,
        ErrorKind::StoreFailed,
        "never responded",
    );
}

async fn list_is_changed_offline(fixture: &Fixture<'_>) {
    let old = manager(fixture, &["a", "b"]);
    let lease = try_on(&old, "b").await.expect("try").expect("free");
    let without_b = manager(fixture, &["a", "c"]);
    assert_error(without_b.reshard(false).await, ErrorKind::InvalidInput, r#""b" as removed"#);
    let new = open(
        without_b
            .config()
            .clone()
            .store("b", fixture.target.sibling_url("b"))
            .expect("add a store"),
    );
    assert_error(new.reshard(false).await, ErrorKind::InvalidInput, r#"in use in store "b""#);
    lease.release().await;
    await_idle(&old).await;
    assert_eq!(new.reshard(false).await.expect("reshard"), ["a", "b", "c"]);
    assert!(new.reshard(false).await.expect("repeat").is_empty());
    let stale = manager(fixture, &["a", "b"]);
    assert_error(use_shard(&stale, "a").await, ErrorKind::InvalidInput, r#"list ["a", "c"]"#);
    assert_error(use_shard(&stale, "b").await, ErrorKind::InvalidInput, "was removed");
    use_shard(&without_b, "a").await.expect("use the kept shard");
    use_shard(&without_b, "c").await.expect("use the new shard");
    assert_eq!(manager(fixture, &["a"]).reshard(true).await.expect("force"), ["a"]);
}

/// Polls, because a slow release continues in the background.
async fn await_idle(manager: &Manager) {
    while !manager.list("", None, 1).await.expect("list").is_empty() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn running_client_restores_a_lost_fingerprint_and_notices_a_new_one(fixture: &Fixture<'_>) {
    let (running, forgotten) = (manager(fixture, &["a", "b"]), manager(fixture, &["c"]));
    use_shard(&running, "a").await.expect("first use");
    use_shard(&forgotten, "c").await.expect("first use");
    manager(fixture, &["c", "d"]).reshard(true).await.expect("reshard");

    let env = leasehold::raw::default_env().expect("the environment");
    let url = leasehold::parse_url(&fixture.target.sibling_url("a")).expect("a URL");
    let store = leasehold::raw::open(&url, &env).expect("open the store");
    let (kv, key) = (store.kv().expect("kv"), Name::new("leasehold:shards").expect("a name"));
    let version = kv.get(&key).await.expect("get").expect("a fingerprint").version;
    assert!(kv.compare_and_set(&key, version, &[], Some(Duration::ZERO)).await.expect("delete").0);

    // Polls, because a client repeats its check only when it is used.
    while use_shard(&forgotten, "c").await.is_ok() {
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    assert_error(use_shard(&forgotten, "c").await, ErrorKind::InvalidInput, r#"["c", "d"]"#);
    use_shard(&running, "a").await.expect("restore the fingerprint");
    use_shard(&manager(fixture, &["a", "b"]), "a").await.expect("a new client is accepted");
}

fn assignment_is_stable_even_and_consistent() {
    let assign = |shards: &[&str]| -> Vec<String> {
        let manager = open(config(shards.iter().map(|name| (*name, "memory://".to_owned()))));
        let store = |index| manager.store_of(&format!("lock:{index}")).expect("route").to_owned();
        (0..4000).map(store).collect()
    };
    let (three, four) = (assign(&["a", "b", "c"]), assign(&["d", "c", "b", "a"]));
    // Computed with Python's hashlib. Clients of different versions must agree on these.
    assert_eq!(four[..24].concat(), "bbdddbdccdbcddacadbbbdbb");
    let mut counts = BTreeMap::new();
    for (before, after) in three.iter().zip(&four) {
        assert!(after == before || after == "d", "a name moved from {before} to {after}");
        *counts.entry(after).or_insert(0) += 1;
    }
    assert!(counts.values().all(|count| (900..1100).contains(count)), "{counts:?}");
}

fn invalid_groups_are_rejected() {
    for (shards, expected) in [
        ("all = []", r#"shards "all": the list is empty"#),
        ("all = ['a', 'x']", r#"shards "all": no store "x" is defined"#),
        ("all = ['redis://:secret@host']", "no store"),
        ("all = ['a', 'a']", r#"store "a" is listed twice"#),
        ("all = ['a']\nmore = ['a', 'b']", r#"shards "more": store "a" is listed twice"#),
        ("a = ['b']", r#"shards "a": a store has the same name"#),
    ] {
        let text =
            format!("stores.a.url = 'memory://'\nstores.b.url = 'memory://'\n[shards]\n{shards}");
        let result = Manager::from_toml(&text);
        assert!(!format!("{result:?}").contains("secret"), "{result:?}");
        assert_error(result, ErrorKind::InvalidInput, expected);
    }
    let without_kv = open(config([("a", "redlock://a,b,c".to_owned())]));
    let result = leasehold::block_on(try_on(&without_kv, "a"));
    assert_error(result, ErrorKind::Unsupported, r#""a" cannot be a shard"#);
}
