//! The rights that docs/redis.md asks for are enough, and none of them too many: without any one of
//! them some step fails, and the error says that it is a matter of rights.

use std::sync::Arc;
use std::time::Duration;

use leasehold::store::redis::{RedisStore, TcpDial};
use leasehold::store::{
    Answer, Ask, Cancel, Company, Evict, Hold, How, Kind, Query, Renewal, Store, Wait,
};
use leasehold::sys::Sys;
use leasehold::{ErrorKind, Name, Result, StoreUrl, block_on};
use leasehold_testkit::contract::MINIMAL_ACL;

use super::scene::{LONG, Scene, Test, eventually, report, test};

pub(super) const TESTS: &[Test] = &[
    test("each_is_needed", each),
    test("that_are_taken_for_a_while", for_a_while),
    test("to_tell_the_next_one", to_tell),
    test("that_one_lock_lacks_are_no_other_s_loss", of_one),
    test("that_the_last_of_many_lacks_are_no_other_s_loss", of_the_last),
];

/// A string without an end: a step that was refused half-way must not leave a lock that nobody holds.
const LASTING: &str = "
    redis.call('SELECT', 1)
    for _, key in ipairs(redis.call('KEYS', '*')) do
      if redis.call('TYPE', key).ok == 'string' and redis.call('PTTL', key) < 0 then return key end
    end
    return ''";

fn each(scene: &Scene<'_>) {
    let sys = leasehold::runtime::native_sys().expect("threads");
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
    for (part, rest) in [("~*", "~other:*"), ("&leasehold:*", "&other:*")] {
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
    let sys = leasehold::runtime::native_sys().expect("threads");
    let store = store(scene, &sys, MINIMAL_ACL).expect("a store");
    let ask = |ask: &Ask| {
        let answers = block_on(store.acquire(std::slice::from_ref(ask), How::EachAlone));
        answers.expect("an answer").remove(0)
    };
    let [holder, next, last] = [(); 3].map(|()| waiting(&sys, 10));
    assert!(matches!(ask(&holder), Answer::Granted { .. }));
    assert!(matches!(ask(&next), Answer::Queued { first: true, .. }));
    assert!(matches!(ask(&last), Answer::Queued { first: false, .. }));
    scene.server.admin(&["ACL", "SETUSER", "locks", "-publish"]);
    block_on(store.release(&[Hold::of(&holder)], Cancel::No)).expect_err("it is forbidden");
    scene.server.admin(&["ACL", "SETUSER", "locks", "+publish"]);
    block_on(store.release(&[Hold::of(&holder)], Cancel::No)).expect("allowed again");
    assert!(matches!(ask(&last), Answer::Queued { .. }));
    assert!(matches!(ask(&next), Answer::Granted { .. }));
}

/// Somebody narrows the user's keys while leases are renewed, and given back, in one request.
fn of_one(scene: &Scene<'_>) {
    let sys = leasehold::runtime::native_sys().expect("threads");
    let store = store(scene, &sys, MINIMAL_ACL).expect("a store");
    let other_ttl = Ask { ttl: LONG * 2, ..ask_for(&sys, "ours 2") };
    let asks = [ask_for(&sys, "ours 1"), ask_for(&sys, "theirs"), other_ttl];
    let holds = asks.each_ref().map(Hold::of);
    block_on(store.acquire(&asks, How::AllOrNothing)).expect("free");
    let rules = ["ACL", "SETUSER", "locks", "resetkeys", "~ours*", "~leasehold:*"];
    assert!(!scene.server.admin(&rules).is_error());
    let renewed = block_on(store.renew(&holds)).expect("two are well");
    let well = renewed.iter().map(|one| matches!(one, Renewal::Renewed { .. }));
    assert_eq!(well.collect::<Vec<_>>(), [true, false, true]);
    assert_eq!(renewed[1], Renewal::Refused);
    let refused = block_on(store.release(&holds, Cancel::No)).expect_err("one is forbidden");
    assert!(refused.message().contains("docs/redis.md"), "{refused}");
    let free = ["ours 1", "ours 2"].map(|name| ask_for(&sys, name));
    let again = block_on(store.acquire(&free, How::EachAlone)).expect("an answer");
    assert!(again.iter().all(|one| matches!(one, Answer::Granted { .. })), "{again:?}");
}

/// The same of one that is left over where many are renewed in several requests.
fn of_the_last(scene: &Scene<'_>) {
    let sys = leasehold::runtime::native_sys().expect("threads");
    let store = store(scene, &sys, MINIMAL_ACL).expect("a store");
    let names = (0..100).map(|index| format!("ours {index}")).chain(["theirs".to_owned()]);
    let asks: Vec<Ask> = names.map(|name| ask_for(&sys, &name)).collect();
    let holds: Vec<Hold> = asks.iter().map(Hold::of).collect();
    block_on(store.acquire(&asks, How::EachAlone)).expect("free");
    let rules = ["ACL", "SETUSER", "locks", "resetkeys", "~ours*", "~leasehold:*"];
    assert!(!scene.server.admin(&rules).is_error());
    let renewed = block_on(store.renew(&holds)).expect("all others are well");
    let well = renewed.iter().filter(|one| matches!(one, Renewal::Renewed { .. })).count();
    assert_eq!((well, renewed.last()), (100, Some(&Renewal::Refused)));
}

/// All that a client does, as a user with these rights, on a server that has seen no script.
fn everything(scene: &Scene<'_>, sys: &Sys, rules: &str) -> Result<()> {
    block_on(steps(&store(scene, sys, rules)?, sys))
}

/// What a user with these rights has on a server that has seen no script.
fn store(scene: &Scene<'_>, sys: &Sys, rules: &str) -> Result<RedisStore> {
    let ask = |command: &[&str]| {
        let reply = scene.server.admin(command);
        assert!(!reply.is_error(), "{command:?}: {reply:?}");
    };
    ask(&["FLUSHALL"]);
    ask(&["SCRIPT", "FLUSH"]);
    let rules =
        ["ACL", "SETUSER", "locks", "reset", "on", ">canary"].into_iter().chain(rules.split(' '));
    ask(&rules.collect::<Vec<_>>());
    let url = format!("redis://locks:canary@127.0.0.1:{}/1", scene.server.port());
    let StoreUrl::Redis(url) = StoreUrl::parse(&url)? else { panic!("a Redis URL") };
    let settings = url.settings();
    Ok(RedisStore::new(Arc::new(TcpDial::new(url)), sys, settings))
}

fn ask_for(sys: &Sys, name: &str) -> Ask {
    Ask {
        name: Name::new(name).expect("a name"),
        kind: Kind::Exclusive,
        token: sys.token(),
        ttl: LONG,
        grace: Duration::from_secs(6),
        wait: None,
        owner: None,
        profile: Arc::default(),
    }
}

fn waiting(sys: &Sys, max_queue: u32) -> Ask {
    let wait = Wait {
        alive_for: LONG,
        claim: LONG,
        heartbeat: LONG,
        max_queue,
        priority: 0,
        fences: 1,
        company: Company::None,
    };
    Ask { wait: Some(wait), ..ask_for(sys, "rights") }
}

async fn steps(store: &RedisStore, sys: &Sys) -> Result<()> {
    let name = Name::new("rights").expect("a name");
    let ask = |max_queue: Option<u32>| match max_queue {
        Some(max_queue) => waiting(sys, max_queue),
        None => ask_for(sys, "rights"),
    };
    store.ping().await?;
    // Alone: the shortest way through the scripts.
    let alone = ask(None);
    store.acquire(std::slice::from_ref(&alone), How::EachAlone).await?;
    store.release(&[Hold::of(&alone)], Cancel::No).await?;
    // Two, which are renewed together.
    let two = [ask(None), ask_for(sys, "rights beside")];
    store.acquire(&two, How::AllOrNothing).await?;
    store.renew(&two.each_ref().map(Hold::of)).await?;
    store.release(&two.each_ref().map(Hold::of), Cancel::No).await?;

    let (first, second, third) = (ask(Some(10)), ask(Some(10)), ask(Some(1)));
    for ask in [&first, &second, &third, &second] {
        store.acquire(std::slice::from_ref(ask), How::EachAlone).await?;
    }
    store.renew(&[Hold::of(&first)]).await?;
    store.inspect(&Query::Name(name.clone())).await?;
    let all = Query::Prefix { prefix: String::new(), after: None, limit: 10 };
    store.inspect(&all).await?;
    store.release(&[Hold::of(&first)], Cancel::Tombstone(LONG)).await?;
    let handed = store.acquire(std::slice::from_ref(&second), How::EachAlone).await?;
    assert!(matches!(handed[0], Answer::Granted { .. }), "{handed:?}");
    store.evict(&name, &Evict::because("a test")).await?;
    store.renew(&[Hold::of(&second)]).await?;
    // From one to the next, the short way.
    let (fourth, fifth) = (ask(Some(10)), ask(Some(10)));
    for ask in [&fourth, &fifth] {
        store.acquire(std::slice::from_ref(ask), How::EachAlone).await?;
    }
    store.release(&[Hold::of(&fourth)], Cancel::No).await?;
    // A reader's place is given the long way.
    let reader = Ask { kind: Kind::Shared, ..ask(Some(10)) };
    store.acquire(std::slice::from_ref(&reader), How::EachAlone).await?;
    store.release(&[fifth, reader].each_ref().map(Hold::of), Cancel::No).await?;
    let last = ask(None);
    store.acquire(std::slice::from_ref(&last), How::AllOrNothing).await?;
    store.release(&[Hold::of(&last)], Cancel::No).await?;
    Ok(())
}
