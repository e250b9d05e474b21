//! The ACL in docs/stores/redis.md is sufficient and minimal. Without any one of its rules some operation
//! fails, with an error that points to that page.

use std::sync::Arc;
use std::time::Duration;

use leasehold::raw::ReleaseResponse::{Failed, Released};
use leasehold::raw::queue::{AcquireResponse, QueueBackend};
use leasehold::raw::{
    AcquireRequest, BatchMode, Env, InspectQuery, LeaseRef, QueueOptions, RenewResponse,
};
use leasehold::{ErrorKind, ForceReleaseOptions, LockMode, Name, Result, block_on};
use leasehold_testkit::backend::redis_at;
use leasehold_testkit::contract::MINIMAL_ACL;

use super::fixture::{Fixture, LONG_TTL, Test, eventually, report, test};

pub(super) const TESTS: &[Test] = &[
    test("documented_acl_is_minimal", documented_acl_is_minimal),
    test("denied_release_is_retried", denied_release_is_retried),
    test("denied_publish_keeps_queue_order", denied_publish_keeps_queue_order),
    test("denied_key_does_not_affect_other_locks", denied_key_does_not_affect_other_locks),
    test("prefix_only_acl_is_sufficient", prefix_only_acl_is_sufficient),
];

/// Returns a string key that has no expiry, if there is one. A script that is denied halfway must
/// not leave a permanent lock.
const FIND_PERMANENT_KEY: &str = "
    redis.call('SELECT', 1)
    for _, key in ipairs(redis.call('KEYS', '*')) do
      local is_lock = redis.call('TYPE', key).ok == 'string' and not string.find(key, '}:token$')
      if is_lock and redis.call('PTTL', key) < 0 then return key end
    end
    return ''";

fn documented_acl_is_minimal(fixture: &Fixture<'_>) {
    let env = leasehold::raw::default_env().expect("create the default environment");
    let commands: Vec<&str> = MINIMAL_ACL.split(' ').filter(|rule| rule.starts_with('+')).collect();
    assert!(commands.len() > 20, "{commands:?}");
    run_with_acl(fixture, &env, MINIMAL_ACL).expect("the documented ACL is sufficient");
    let page = include_str!("../../../../../docs/stores/redis.md");
    assert!(
        page.contains(&format!("user locks on >secret {MINIMAL_ACL}\n")),
        "docs/stores/redis.md"
    );
    let mut unneeded = Vec::new();
    for command in &commands {
        let rest: Vec<&str> = MINIMAL_ACL.split(' ').filter(|rule| rule != command).collect();
        let Err(error) = run_with_acl(fixture, &env, &rest.join(" ")) else {
            unneeded.push(*command);
            continue;
        };
        assert_eq!(error.kind(), ErrorKind::StoreFailed, "{command}: {error}");
        let message = error.message();
        assert!(message.contains("docs/stores/redis.md"), "without {command}: {message}");
        let permanent_key = fixture.server.admin(&["EVAL", FIND_PERMANENT_KEY, "0"]).text();
        assert_eq!(permanent_key, "", "without {command} a key has no expiry");
    }
    // Without this one, a hand-off takes another round trip, and a dead waiter is not skipped at once.
    assert_eq!(unneeded, ["+pubsub|numsub"], "rules that are not needed");
    for (rule, replacement) in [("~*", "~other:*"), ("&*leasehold:*", "&other:*")] {
        let error = run_with_acl(fixture, &env, &MINIMAL_ACL.replace(rule, replacement))
            .expect_err(&format!("{rule} should be required"));
        assert!(error.message().contains("docs/stores/redis.md"), "without {rule}: {error}");
    }
    report(&format!("{} commands, keys and channels: each is needed", commands.len()));
}

/// A permission is revoked temporarily while a lock is being released.
fn denied_release_is_retried(fixture: &Fixture<'_>) {
    fixture.warm_up();
    let lock = fixture.other.lock("denied").ttl(LONG_TTL * 60);
    let lease = lock.acquire_blocking().expect("acquire");
    fixture.server.admin(&["ACL", "SETUSER", "default", "-evalsha"]);
    drop(lease);
    eventually("the release is denied", || {
        !fixture.server.admin(&["ACL", "LOG"]).list().is_empty()
    });
    assert_ne!(fixture.lock_value("denied"), "");
    fixture.server.admin(&["ACL", "SETUSER", "default", "+evalsha"]);
    eventually("the lock is released", || fixture.lock_value("denied").is_empty());
}

/// `PUBLISH` is revoked while waiters are queued. The failed release must not change their
/// positions.
fn denied_publish_keeps_queue_order(fixture: &Fixture<'_>) {
    let env = leasehold::raw::default_env().expect("create the default environment");
    let store = connect_with_acl(fixture, MINIMAL_ACL, "");
    let acquire = |request: &AcquireRequest| {
        let responses =
            block_on(store.acquire(std::slice::from_ref(request), BatchMode::Independent));
        responses.expect("request succeeds").remove(0)
    };
    let [holder, next, last] = [(); 3].map(|()| queued_request(&env, 10));
    assert!(matches!(acquire(&holder), AcquireResponse::Granted { .. }));
    assert!(matches!(acquire(&next), AcquireResponse::Queued { is_head: true, .. }));
    assert!(matches!(acquire(&last), AcquireResponse::Queued { is_head: false, .. }));
    fixture.server.admin(&["ACL", "SETUSER", "locks", "-publish"]);
    block_on(store.release(&[LeaseRef::of(&holder)], None)).expect_err("PUBLISH is denied");
    fixture.server.admin(&["ACL", "SETUSER", "locks", "+publish"]);
    block_on(store.release(&[LeaseRef::of(&holder)], None)).expect("release");
    assert!(matches!(acquire(&last), AcquireResponse::Queued { .. }));
    assert!(matches!(acquire(&next), AcquireResponse::Granted { .. }));
}

/// The user loses access to one key of a batch of renewals or releases.
fn denied_key_does_not_affect_other_locks(fixture: &Fixture<'_>) {
    let env = leasehold::raw::default_env().expect("create the default environment");
    let store = connect_with_acl(fixture, MINIMAL_ACL, "");
    let other_ttl = AcquireRequest { ttl: LONG_TTL * 2, ..try_request(&env, "allowed 2") };
    let requests = [try_request(&env, "allowed 1"), try_request(&env, "denied"), other_ttl];
    let leases = requests.each_ref().map(LeaseRef::of);
    block_on(store.acquire(&requests, BatchMode::Atomic)).expect("acquire");
    let rules = ["ACL", "SETUSER", "locks", "resetkeys", "~allowed*", "~leasehold:*"];
    assert!(!fixture.server.admin(&rules).is_error());
    let renewed = block_on(store.renew(&leases)).expect("renew");
    let succeeded =
        renewed.iter().map(|response| matches!(response, RenewResponse::Renewed { .. }));
    assert_eq!(succeeded.collect::<Vec<_>>(), [true, false, true]);
    assert_eq!(renewed[1], RenewResponse::Failed);
    let released = block_on(store.release(&leases, None)).expect("release");
    assert_eq!(released, [Released, Failed, Released]);
    let error = block_on(store.release(&leases[1..2], None)).expect_err("the key is denied");
    assert!(error.message().contains("docs/stores/redis.md"), "{error}");
    let free = ["allowed 1", "allowed 2"].map(|name| try_request(&env, name));
    let responses =
        block_on(store.acquire(&free, BatchMode::Independent)).expect("request succeeds");
    assert!(
        responses.iter().all(|response| matches!(response, AcquireResponse::Granted { .. })),
        "{responses:?}"
    );
}

/// Every key and channel starts with the prefix, so a tenant needs no permissions outside it.
fn prefix_only_acl_is_sufficient(fixture: &Fixture<'_>) {
    let env = leasehold::raw::default_env().expect("create the default environment");
    let rules = MINIMAL_ACL.replace("~*", "~app:*").replace("&*leasehold:*", "&app:*");
    block_on(run_all_operations(&*connect_with_acl(fixture, &rules, "?prefix=app:"), &env))
        .expect("the ACL is sufficient");
}

/// Runs every store operation as a user with the ACL `rules`.
fn run_with_acl(fixture: &Fixture<'_>, env: &Env, rules: &str) -> Result<()> {
    block_on(run_all_operations(&*connect_with_acl(fixture, rules, ""), env))
}

/// Clears the server's data and script cache, and connects as a user with the ACL `rules`.
fn connect_with_acl(fixture: &Fixture<'_>, rules: &str, query: &str) -> Arc<dyn QueueBackend> {
    let admin = |command: &[&str]| {
        let reply = fixture.server.admin(command);
        assert!(!reply.is_error(), "{command:?}: {reply:?}");
    };
    admin(&["FLUSHALL"]);
    admin(&["SCRIPT", "FLUSH"]);
    let rules =
        ["ACL", "SETUSER", "locks", "reset", "on", ">canary"].into_iter().chain(rules.split(' '));
    admin(&rules.collect::<Vec<_>>());
    redis_at(&format!("redis://locks:canary@127.0.0.1:{}/1{query}", fixture.server.port()), |_| {})
}

fn try_request(env: &Env, name: &str) -> AcquireRequest {
    AcquireRequest {
        name: Name::new(name).expect("valid name"),
        mode: LockMode::Exclusive,
        attempt_id: env.attempt_id(),
        ttl: LONG_TTL,
        lock_delay: Duration::from_secs(6),
        auto_renew: true,
        wait: None,
        owner: None,
        client_info: Arc::default(),
    }
}

fn queued_request(env: &Env, max_queue: u32) -> AcquireRequest {
    let wait = QueueOptions {
        waiter_ttl: LONG_TTL,
        handoff_ttl: LONG_TTL,
        direct_handoff: false,
        heartbeat_interval: LONG_TTL,
        max_queue,
        priority: 0,
        token_count: 1,
        backlog: 0,
    };
    AcquireRequest { wait: Some(wait), ..try_request(env, "acl") }
}

async fn run_all_operations(store: &dyn QueueBackend, env: &Env) -> Result<()> {
    let name = Name::new("acl").expect("valid name");
    let request = |max_queue: Option<u32>| match max_queue {
        Some(max_queue) => queued_request(env, max_queue),
        None => try_request(env, "acl"),
    };
    store.ping().await?;
    // An uncontended acquire and release.
    let uncontended = request(None);
    store.acquire(std::slice::from_ref(&uncontended), BatchMode::Independent).await?;
    store.release(&[LeaseRef::of(&uncontended)], None).await?;
    // A batch of two locks.
    let batch = [request(None), try_request(env, "acl 2")];
    store.acquire(&batch, BatchMode::Atomic).await?;
    store.renew(&batch.each_ref().map(LeaseRef::of)).await?;
    store.release(&batch.each_ref().map(LeaseRef::of), None).await?;

    let (first, second, third) = (request(Some(10)), request(Some(10)), request(Some(1)));
    for request in [&first, &second, &third, &second] {
        store.acquire(std::slice::from_ref(request), BatchMode::Independent).await?;
    }
    store.renew(&[LeaseRef::of(&first)]).await?;
    store.inspect(&InspectQuery::Name(name.clone())).await?;
    let all = InspectQuery::Prefix { prefix: String::new(), after: None, limit: 10 };
    store.inspect(&all).await?;
    store.release(&[LeaseRef::of(&first)], Some(LONG_TTL)).await?;
    let responses = store.acquire(std::slice::from_ref(&second), BatchMode::Independent).await?;
    assert!(matches!(responses[0], AcquireResponse::Granted { .. }), "{responses:?}");
    store.force_release(&name, &ForceReleaseOptions::because("a test")).await?;
    store.renew(&[LeaseRef::of(&second)]).await?;
    // A hand-off between exclusive holders.
    let (fourth, fifth) = (request(Some(10)), request(Some(10)));
    for request in [&fourth, &fifth] {
        store.acquire(std::slice::from_ref(request), BatchMode::Independent).await?;
    }
    store.release(&[LeaseRef::of(&fourth)], None).await?;
    // A shared waiter, which takes a different path through the scripts.
    let reader = AcquireRequest { mode: LockMode::Shared, ..request(Some(10)) };
    store.acquire(std::slice::from_ref(&reader), BatchMode::Independent).await?;
    store.release(&[fifth, reader].each_ref().map(LeaseRef::of), None).await?;
    let last = request(None);
    store.acquire(std::slice::from_ref(&last), BatchMode::Atomic).await?;
    store.release(&[LeaseRef::of(&last)], None).await?;
    Ok(())
}
