//! The rights that docs/redis.md asks for are enough, and none of them too many: without any one of
//! them some step fails, and the error says that it is a matter of rights.

use std::sync::Arc;
use std::time::Duration;

use leasehold::store::queue::{AcquireResponse, QueueBackend};
use leasehold::store::{
    AcquireRequest, BatchMode, ForceReleaseOptions, InspectQuery, LeaseRef, LockMode, QueueOptions,
    RenewResponse,
};
use leasehold::sys::Env;
use leasehold::{ErrorKind, Name, Result, block_on};
use leasehold_testkit::backend::redis_at;
use leasehold_testkit::contract::MINIMAL_ACL;

use super::scene::{LONG, Scene, Test, eventually, report, test};

pub(super) const TESTS: &[Test] = &[
    test("each_is_needed", each),
    test("that_are_taken_for_a_while", for_a_while),
    test("to_tell_the_next_one", to_tell),
    test("that_one_lock_lacks_are_no_other_s_loss", of_one),
    test("for_the_prefix_alone_are_enough", prefix_only),
];

/// A string without an end: a step that was refused half-way must not leave a lock that nobody holds.
const LASTING: &str = "
    redis.call('SELECT', 1)
    for _, key in ipairs(redis.call('KEYS', '*')) do
      if redis.call('TYPE', key).ok == 'string' and redis.call('PTTL', key) < 0 then return key end
    end
    return ''";

fn each(scene: &Scene<'_>) {
    let sys = leasehold::runtime::default_env().expect("threads");
    let commands: Vec<&str> = MINIMAL_ACL.split(' ').filter(|rule| rule.starts_with('+')).collect();
    assert!(commands.len() > 20, "{commands:?}");
    everything(scene, &sys, MINIMAL_ACL).expect("they are enough");
    let page = include_str!("../../../../docs/redis.md");
    assert!(page.contains(&format!("user locks on >secret {MINIMAL_ACL}\n")), "docs/redis.md");
    let mut idle = Vec::new();
    for command in &commands {
        let rest: Vec<&str> = MINIMAL_ACL.split(' ').filter(|rule| rule != command).collect();
        let Err(error) = everything(scene, &sys, &rest.join(" ")) else {
            idle.push(*command);
            continue;
        };
        assert_eq!(error.kind(), ErrorKind::StoreFailed, "{command}: {error}");
        let said = error.message();
        assert!(said.contains("docs/redis.md"), "without {command}: {said}");
        let lasting = scene.server.admin(&["EVAL", LASTING, "0"]).text();
        assert_eq!(lasting, "", "without {command} it is kept for ever");
    }
    assert!(idle.is_empty(), "{idle:?} are not needed");
    for (part, rest) in [("~*", "~other:*"), ("&*leasehold:*", "&other:*")] {
        let error = everything(scene, &sys, &MINIMAL_ACL.replace(part, rest))
            .expect_err(&format!("{part} is not needed"));
        assert!(error.message().contains("docs/redis.md"), "without {part}: {error}");
    }
    report(&format!("{} commands, keys and channels: each is needed", commands.len()));
}

/// Somebody changes the user on the server while a lock is given back.
fn for_a_while(scene: &Scene<'_>) {
    scene.warm();
    let lock = scene.other.lock("refused").ttl(LONG * 60);
    let lease = lock.acquire_blocking().expect("free");
    scene.server.admin(&["ACL", "SETUSER", "default", "-evalsha"]);
    drop(lease);
    eventually("the release is refused", || !scene.server.admin(&["ACL", "LOG"]).list().is_empty());
    assert_ne!(scene.token("refused"), "");
    scene.server.admin(&["ACL", "SETUSER", "default", "+evalsha"]);
    eventually("the lock is given back", || scene.token("refused").is_empty());
}

/// Somebody forbids to publish while others wait: a release that is refused leaves them their places.
fn to_tell(scene: &Scene<'_>) {
    let sys = leasehold::runtime::default_env().expect("threads");
    let store = store(scene, MINIMAL_ACL, "");
    let ask = |ask: &AcquireRequest| {
        let answers = block_on(store.acquire(std::slice::from_ref(ask), BatchMode::Independent));
        answers.expect("an answer").remove(0)
    };
    let [holder, next, last] = [(); 3].map(|()| waiting(&sys, 10));
    assert!(matches!(ask(&holder), AcquireResponse::Granted { .. }));
    assert!(matches!(ask(&next), AcquireResponse::Queued { is_head: true, .. }));
    assert!(matches!(ask(&last), AcquireResponse::Queued { is_head: false, .. }));
    scene.server.admin(&["ACL", "SETUSER", "locks", "-publish"]);
    block_on(store.release(&[LeaseRef::of(&holder)], None)).expect_err("it is forbidden");
    scene.server.admin(&["ACL", "SETUSER", "locks", "+publish"]);
    block_on(store.release(&[LeaseRef::of(&holder)], None)).expect("allowed again");
    assert!(matches!(ask(&last), AcquireResponse::Queued { .. }));
    assert!(matches!(ask(&next), AcquireResponse::Granted { .. }));
}

/// Somebody narrows the user's keys while leases are renewed, and given back, in one request.
fn of_one(scene: &Scene<'_>) {
    let sys = leasehold::runtime::default_env().expect("threads");
    let store = store(scene, MINIMAL_ACL, "");
    let other_ttl = AcquireRequest { ttl: LONG * 2, ..ask_for(&sys, "ours 2") };
    let asks = [ask_for(&sys, "ours 1"), ask_for(&sys, "theirs"), other_ttl];
    let holds = asks.each_ref().map(LeaseRef::of);
    block_on(store.acquire(&asks, BatchMode::Atomic)).expect("free");
    let rules = ["ACL", "SETUSER", "locks", "resetkeys", "~ours*", "~leasehold:*"];
    assert!(!scene.server.admin(&rules).is_error());
    let renewed = block_on(store.renew(&holds)).expect("two are well");
    let well = renewed.iter().map(|one| matches!(one, RenewResponse::Renewed { .. }));
    assert_eq!(well.collect::<Vec<_>>(), [true, false, true]);
    assert_eq!(renewed[1], RenewResponse::Failed);
    let refused = block_on(store.release(&holds, None)).expect_err("one is forbidden");
    assert!(refused.message().contains("docs/redis.md"), "{refused}");
    let free = ["ours 1", "ours 2"].map(|name| ask_for(&sys, name));
    let again = block_on(store.acquire(&free, BatchMode::Independent)).expect("an answer");
    assert!(again.iter().all(|one| matches!(one, AcquireResponse::Granted { .. })), "{again:?}");
}

/// Every key and channel starts with the prefix, so a tenant needs no rights outside it.
fn prefix_only(scene: &Scene<'_>) {
    let env = leasehold::runtime::default_env().expect("threads");
    let rules = MINIMAL_ACL.replace("~*", "~app:*").replace("&*leasehold:*", "&app:*");
    block_on(steps(&*store(scene, &rules, "?prefix=app:"), &env)).expect("the rights suffice");
}

/// All that a client does, as a user with these rights, on a server that has seen no script.
fn everything(scene: &Scene<'_>, sys: &Env, rules: &str) -> Result<()> {
    block_on(steps(&*store(scene, rules, ""), sys))
}

/// What a user with these rights has on a server that has seen no script.
fn store(scene: &Scene<'_>, rules: &str, query: &str) -> Arc<dyn QueueBackend> {
    let ask = |command: &[&str]| {
        let reply = scene.server.admin(command);
        assert!(!reply.is_error(), "{command:?}: {reply:?}");
    };
    ask(&["FLUSHALL"]);
    ask(&["SCRIPT", "FLUSH"]);
    let rules =
        ["ACL", "SETUSER", "locks", "reset", "on", ">canary"].into_iter().chain(rules.split(' '));
    ask(&rules.collect::<Vec<_>>());
    redis_at(&format!("redis://locks:canary@127.0.0.1:{}/1{query}", scene.server.port()), |_| {})
}

fn ask_for(sys: &Env, name: &str) -> AcquireRequest {
    AcquireRequest {
        name: Name::new(name).expect("a name"),
        mode: LockMode::Exclusive,
        attempt_id: sys.attempt_id(),
        ttl: LONG,
        lock_delay: Duration::from_secs(6),
        auto_renew: true,
        wait: None,
        owner: None,
        client_info: Arc::default(),
    }
}

fn waiting(sys: &Env, max_queue: u32) -> AcquireRequest {
    let wait = QueueOptions {
        waiter_ttl: LONG,
        handoff_ttl: LONG,
        heartbeat_interval: LONG,
        max_queue,
        priority: 0,
        token_count: 1,
    };
    AcquireRequest { wait: Some(wait), ..ask_for(sys, "rights") }
}

async fn steps(store: &dyn QueueBackend, sys: &Env) -> Result<()> {
    let name = Name::new("rights").expect("a name");
    let ask = |max_queue: Option<u32>| match max_queue {
        Some(max_queue) => waiting(sys, max_queue),
        None => ask_for(sys, "rights"),
    };
    store.ping().await?;
    // Alone: the shortest way through the scripts.
    let alone = ask(None);
    store.acquire(std::slice::from_ref(&alone), BatchMode::Independent).await?;
    store.release(&[LeaseRef::of(&alone)], None).await?;
    // Two, which are renewed together.
    let two = [ask(None), ask_for(sys, "rights beside")];
    store.acquire(&two, BatchMode::Atomic).await?;
    store.renew(&two.each_ref().map(LeaseRef::of)).await?;
    store.release(&two.each_ref().map(LeaseRef::of), None).await?;

    let (first, second, third) = (ask(Some(10)), ask(Some(10)), ask(Some(1)));
    for ask in [&first, &second, &third, &second] {
        store.acquire(std::slice::from_ref(ask), BatchMode::Independent).await?;
    }
    store.renew(&[LeaseRef::of(&first)]).await?;
    store.inspect(&InspectQuery::Name(name.clone())).await?;
    let all = InspectQuery::Prefix { prefix: String::new(), after: None, limit: 10 };
    store.inspect(&all).await?;
    store.release(&[LeaseRef::of(&first)], Some(LONG)).await?;
    let handed = store.acquire(std::slice::from_ref(&second), BatchMode::Independent).await?;
    assert!(matches!(handed[0], AcquireResponse::Granted { .. }), "{handed:?}");
    store.force_release(&name, &ForceReleaseOptions::because("a test")).await?;
    store.renew(&[LeaseRef::of(&second)]).await?;
    // From one to the next, the short way.
    let (fourth, fifth) = (ask(Some(10)), ask(Some(10)));
    for ask in [&fourth, &fifth] {
        store.acquire(std::slice::from_ref(ask), BatchMode::Independent).await?;
    }
    store.release(&[LeaseRef::of(&fourth)], None).await?;
    // A reader's place is given the long way.
    let reader = AcquireRequest { mode: LockMode::Shared, ..ask(Some(10)) };
    store.acquire(std::slice::from_ref(&reader), BatchMode::Independent).await?;
    store.release(&[fifth, reader].each_ref().map(LeaseRef::of), None).await?;
    let last = ask(None);
    store.acquire(std::slice::from_ref(&last), BatchMode::Atomic).await?;
    store.release(&[LeaseRef::of(&last)], None).await?;
    Ok(())
}
