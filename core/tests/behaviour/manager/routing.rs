//! The manager maps each name to one store and one lock type, and routes operations to that store.

use std::time::Duration;

use leasehold::manager::{Config, LockConfig, Manager, Permissions, RevokeResult};
use leasehold::{
    ClientOptions, ErrorKind, ForceReleaseOptions, ForceReleaseResult, LockMode, LostReason,
    Result, block_on,
};
use leasehold_testkit::cases;
use leasehold_testkit::proxy::{Fault, Proxy};
use leasehold_testkit::tempdir;

use super::requests::{SHORT, TTL, next_request, request_options, runtime};
use crate::Case;
use crate::fixture::{Fixture, LONG};

pub(super) const CASES: &[Case] = cases![
    with Fixture::run;
    [Tokens, Listing]:
        manager_and_client_exclude_each_other;
    [Kv]:
        revoke_force_releases_after_grace_period;
    [Kv, Permits]:
        revoke_force_releases_all_permit_holders;
    [Proxy]:
        health_check_queries_stores_concurrently;
];

pub(super) const STANDALONE: &[super::Standalone] = cases![
    name_is_routed_to_its_store,
    wrong_lock_type_is_rejected,
    list_reports_each_lock_with_its_store,
    list_is_paginated_across_stores,
    health_reports_each_store,
    close_waits_for_work_that_uses_several_stores,
];

const TOML: &str = r#"
[stores.a]
url = "memory://"
[stores.b]
url = "memory://"

[defaults]
store = "a"

[prefix."b:"]
store = "b"

[prefix."b:a:"]
store = "a"

[name."b:a:b"]
store = "b"

[name."slots"]
kind = "semaphore"
capacity = 2

[name."prices"]
kind = "rwlock"
"#;

fn manager(fixture: &Fixture<'_>, can_force_release: bool) -> Manager {
    let config = Config::new().store("main", fixture.target.url()).expect("add to the config");
    Manager::new(config.permissions(Permissions::default().force_release(can_force_release)))
        .expect("valid config")
}

async fn manager_and_client_exclude_each_other(fixture: &Fixture<'_>) {
    let manager = manager(fixture, true);
    assert!(!manager.is_locked("both").await.expect("query the lock"));
    let lock = fixture.clients[0].lock("both").note("plain client");
    let lease = lock.acquire().await.expect("acquire");
    assert!(manager.is_locked("both").await.expect("query the lock"));
    let holder = manager.holder("both").await.expect("query the holder").expect("the lock is held");
    assert_eq!(
        (holder.fencing_token, holder.mode),
        (Some(lease.fencing_token().unwrap()), LockMode::Exclusive)
    );
    let client_info = &holder.client_info;
    assert_eq!((client_info.pid, client_info.note.as_str()), (std::process::id(), "plain client"));
    assert!(
        !client_info.host.is_empty()
            && client_info.since.is_some()
            && client_info.language == "rust"
    );
    let busy = manager.lock("both").expect("create the lock").try_acquire().await;
    assert!(busy.expect("try to acquire").is_err());
    let listed = manager.list("bo", None, 10).await.expect("list locks");
    assert_eq!(listed.len(), 1);
    assert_eq!((listed[0].store.as_str(), listed[0].lock.name.as_str()), ("main", "both"));

    let options =
        ForceReleaseOptions::because("maintenance").fencing_token(lease.fencing_token().unwrap());
    let forced = manager.force_release("both", &options).await.expect("force release");
    assert!(matches!(forced, ForceReleaseResult::Released { .. }), "{forced:?}");
    let next = manager.lock("both").expect("create the lock").await.expect("acquire");
    assert!(next.fencing_token().unwrap() > lease.fencing_token().unwrap());
    assert!(lease.extend(TTL).await.is_err());
    assert_eq!(lease.lost_reason(), Some(LostReason::Revoked));
    let [health] = &manager.health().await[..] else { panic!("expected one store") };
    assert!(health.is_reachable() && health.error.is_none(), "{health:?}");
    assert_eq!((health.held, health.waiting), (1, 0));
}

async fn revoke_force_releases_after_grace_period(fixture: &Fixture<'_>) {
    let manager = manager(fixture, true);
    assert_eq!(
        manager.revoke("mine", &request_options(LONG)).await.expect("revoke"),
        RevokeResult::NotHeld
    );
    let cooperative = fixture.acquire("mine").await;
    let release = async {
        next_request(&cooperative).await;
        cooperative.release().await
    };
    let request = request_options(LONG);
    let (result, _) = tokio::join!(manager.revoke("mine", &request), release);
    let result = result.expect("revoke");
    assert!(
        matches!(result, RevokeResult::Released { fencing_token: token, .. } if token == Some(cooperative.fencing_token().unwrap()))
    );
    assert_eq!(cooperative.lost_reason(), None);

    let unresponsive = fixture.acquire("mine").await;
    let result = manager.revoke("mine", &request_options(SHORT)).await.expect("revoke");
    assert!(
        matches!(result, RevokeResult::ForceReleased { fencing_token: token, .. } if token == Some(unresponsive.fencing_token().unwrap())),
        "{result:?}"
    );
    assert_eq!(unresponsive.lost().await, LostReason::Revoked);
    assert!(!manager.is_locked("mine").await.expect("query the lock"));
    fixture.await_cleanup().await;
}

async fn revoke_force_releases_all_permit_holders(fixture: &Fixture<'_>) {
    let manager = manager(fixture, true);
    let permit = |client: usize| fixture.clients[client].semaphore("slots", 4).permits(1);
    let (one, other) = (permit(0).await.expect("acquire"), permit(1).await.expect("acquire"));
    let result = manager.revoke("slots", &request_options(SHORT)).await.expect("revoke");
    assert!(matches!(result, RevokeResult::ForceReleased { .. }), "{result:?}");
    assert_eq!(manager.inspect("slots").await.expect("inspect").holder_count, 0);
    for lease in [one, other] {
        assert!(lease.extend(TTL).await.is_err());
        assert_eq!(lease.lost_reason(), Some(LostReason::Revoked));
    }
}

fn name_is_routed_to_its_store() {
    let dir = tempdir("routing").expect("create a directory");
    let urls = ["a", "b"].map(|name| format!("sqlite://{}", dir.path().join(name).display()));
    let store = |store: &str| LockConfig::default().store(store);
    let config = Config::new()
        .store("a", &urls[0])
        .and_then(|config| config.store("b", &urls[1]))
        .map(|config| config.defaults(store("a")))
        .and_then(|config| config.prefix("b:", store("b")))
        .expect("valid config");
    let manager = Manager::new(config).expect("valid config");
    let clients = urls.map(|url| leasehold::connect(&url).expect("create a client"));
    block_on(async {
        for (name, expected_store) in [("x", 0), ("b", 0), ("b:x", 1)] {
            let lease = manager.lock(name).expect("create the lock").await.expect("acquire");
            for (index, client) in clients.iter().enumerate() {
                let holders = client.inspect(name).await.expect("inspect").holder_count;
                assert_eq!(holders, u64::from(index == expected_store), "{name} in store {index}");
            }
            lease.release().await;
        }
    });
}

fn wrong_lock_type_is_rejected() {
    let manager = Manager::from_toml(TOML).expect("valid config");
    let assert_rejected = |result: Result<()>, expected: &str| {
        let error = result.expect_err(expected);
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert!(error.message().contains(expected), "{error}");
    };
    let lock = |name| manager.lock(name).map(drop);
    let rwlock = |name| manager.rwlock(name).map(drop);
    let semaphore = |name| manager.semaphore(name).map(drop);
    assert_rejected(lock("slots"), "\"slots\" is configured as semaphore");
    assert_rejected(rwlock("slots"), "requested as rwlock");
    assert_rejected(lock("prices"), "\"prices\" is configured as rwlock");
    assert_rejected(semaphore("prices"), "requested as semaphore");
    assert_rejected(rwlock("else"), "\"else\" is configured as exclusive");
    assert_rejected(semaphore("else"), "requested as semaphore");
    assert_rejected(lock(""), "empty");
    block_on(async {
        let slots = manager.semaphore("slots").expect("the configured lock type");
        let both = slots.permits(2).await.expect("acquire all permits");
        assert!(slots.permits(1).try_acquire().await.expect("try to acquire").is_err());
        both.release().await;
        let prices = manager.rwlock("prices").expect("the configured lock type");
        let (one, other) = (prices.read().await.expect("acquire"), prices.read().await);
        assert!(one.epoch().is_some() && other.expect("acquire").epoch().is_some());
    });
}

fn list_reports_each_lock_with_its_store() {
    let manager = Manager::from_toml(TOML).expect("valid config");
    block_on(async {
        let mut leases = Vec::new();
        for name in ["x", "b", "b:1", "b:a:1", "b:a:b", "b:2", "c"] {
            leases.push(manager.lock(name).expect("create the lock").await.expect("acquire"));
        }
        let list = async |prefix: &str| -> Vec<String> {
            let result = manager.list(prefix, None, 100).await.expect("list locks");
            result
                .iter()
                .map(|item| format!("{}/{}", item.store, item.lock.name.as_str()))
                .collect()
        };
        let all = ["a/b", "b/b:1", "b/b:2", "a/b:a:1", "b/b:a:b", "a/c", "a/x"];
        assert_eq!(list("").await, all);
        assert_eq!(list("b").await, all[..5]);
        assert_eq!(list("b:").await, all[1..5]);
        assert_eq!(list("b:a").await, all[3..5]);
        assert_eq!(list("b:a:b").await, all[4..5]);
        assert_eq!(list("missing").await, all[..0]);
    });
}

/// A page includes a lock only if its name is routed to the store that it was found in.
fn list_is_paginated_across_stores() {
    let dir = tempdir("routing").expect("create a directory");
    let urls = ["a", "b"].map(|name| format!("sqlite://{}", dir.path().join(name).display()));
    let toml = TOML.replacen("memory://", &urls[0], 1).replacen("memory://", &urls[1], 1);
    let manager = Manager::from_toml(&toml).expect("valid config");
    // This client holds locks in store `b` whose names are routed to store `a`.
    let foreign_client = leasehold::connect(&urls[1]).expect("create a client");
    block_on(async {
        let mut leases = Vec::new();
        for index in 0..30 {
            for name in [format!("n{index:02}"), format!("b:n{index:02}")] {
                leases.push(manager.lock(&name).expect("create the lock").await.expect("acquire"));
            }
            leases.push(foreign_client.lock(format!("b:a:{index:02}")).await.expect("acquire"));
            leases.push(foreign_client.lock(format!("n{index:02}")).await.expect("acquire"));
        }
        let (mut listed, mut after) = (Vec::new(), None);
        loop {
            let page = manager.list("", after.as_ref(), 7).await.expect("list locks");
            let Some(last) = page.last() else { break };
            assert!(page.len() <= 7);
            after = Some(last.lock.name.clone());
            listed.extend(
                page.into_iter().map(|item| (item.lock.name.as_str().to_owned(), item.store)),
            );
        }
        let b = (0..30).map(|index| (format!("b:n{index:02}"), "b".to_owned()));
        let a = (0..30).map(|index| (format!("n{index:02}"), "a".to_owned()));
        assert_eq!(listed, b.chain(a).collect::<Vec<_>>());
    });
}

fn health_reports_each_store() {
    // Find an unused port.
    let port = std::net::TcpListener::bind("127.0.0.1:0").expect("bind a port").local_addr();
    let port = port.expect("read the address").port();
    let dir = tempdir("health").expect("create a directory");
    let file = dir.path().join("file");
    std::fs::write(&file, "not a database").expect("write the file");
    let toml = format!(
        "stores.up.url = \"memory://\"\n\
         stores.down.url = \"redis://user:canary@127.0.0.1:{port}\"\n\
         stores.broken.url = \"sqlite://{}\"\n\
         defaults.store = \"up\"",
        file.display()
    );
    let manager = Manager::from_toml(&toml).expect("valid config");
    block_on(async {
        let lease = manager.lock("x").expect("create the lock").await.expect("acquire");
        let mut waiting = Box::pin(manager.lock("x").expect("create the lock").acquire());
        std::future::poll_fn(|context| {
            assert!(waiting.as_mut().poll(context).is_pending());
            std::task::Poll::Ready(())
        })
        .await;
        let health = manager.health().await;
        let [broken, down, up] = &health[..] else { panic!("expected three stores: {health:?}") };
        assert_eq!([&broken.store, &down.store, &up.store], ["broken", "down", "up"]);
        assert!(up.is_reachable() && up.error.is_none());
        assert_eq!((up.url.as_str(), up.held, up.waiting), ("memory://", 1, 1));
        assert_eq!(up.capabilities.as_ref().map(|item| item.store), Some("memory"));
        for (unhealthy, kind) in
            [(down, ErrorKind::StoreUnavailable), (broken, ErrorKind::StoreFailed)]
        {
            assert!(!unhealthy.is_reachable() && unhealthy.capabilities.is_some(), "{unhealthy:?}");
            assert_eq!(
                unhealthy.error.as_ref().map(leasehold::Error::kind),
                Some(kind),
                "{unhealthy:?}"
            );
            assert_eq!((unhealthy.held, unhealthy.waiting), (0, 0));
        }
        assert!(!format!("{health:?}").contains("canary"), "{health:?}");
        drop(waiting);
        drop(lease);
    });
}

/// Neither of two stores responds until both have been asked. Asked in turn, the first times out.
async fn health_check_queries_stores_concurrently(fixture: &Fixture<'_>) {
    let stores = [(); 3].map(|()| fixture.target.behind_proxies());
    let [(one, one_proxies), (other, other_proxies), (silent, silent_proxies)] = &stores;
    let held = || one_proxies.iter().chain(other_proxies);
    held().for_each(|proxy| proxy.set_all(Fault::Hold));
    silent_proxies.iter().for_each(|proxy| proxy.set_all(Fault::BlackHole));
    let config = Config::new().store("one", one).and_then(|config| config.store("other", other));
    let config = config.and_then(|config| config.store("silent", silent)).expect("valid config");
    let manager = Manager::new(config).expect("valid config");
    let (health, ()) = tokio::join!(manager.health(), async {
        let was_asked = |proxies: &[Proxy]| proxies.iter().any(|proxy| proxy.stats().accepted > 0);
        while !was_asked(one_proxies) || !was_asked(other_proxies) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        held().for_each(|proxy| proxy.heal());
    });
    let reachable: Vec<bool> = health.iter().map(|store| store.is_reachable()).collect();
    assert_eq!(reachable, [true, true, false], "{health:?}");
    let error = health[2].error.as_ref().expect("the store does not respond");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error:?}");
}

fn close_waits_for_work_that_uses_several_stores() {
    let options = ClientOptions::default().runtime(runtime());
    let config = Config::from_toml(TOML).expect("valid config");
    let manager = Manager::with_options(config, options).expect("valid config");
    block_on(async {
        let lock = |name| manager.lock(name).expect("create the lock").acquire();
        let lease = lock("x").await.expect("acquire");
        lease.set_scoped();
        let work = async {
            assert_eq!(lock("b:new").await.expect_err("new work").kind(), ErrorKind::ShutDown);
            lease.scope(lock("b:x")).await.expect("nested work").release().await;
            lease.release().await
        };
        let results = futures_util::future::join(manager.close(Duration::from_secs(30)), work);
        assert_eq!(results.await, (true, leasehold::ReleaseStatus::Released));
        let error =
            manager.lock("x").expect("create the lock").await.expect_err("the manager is closed");
        assert_eq!(error.kind(), ErrorKind::ShutDown);
    });
}
