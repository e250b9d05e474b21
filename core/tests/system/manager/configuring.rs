//! A configuration is right as a whole, or refused with the place that is wrong; and no secret is shown.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold::manager::{Config, LockConfig, LockType, Manager, Permissions};
use leasehold::{ErrorKind, WaitTimeout};
use leasehold_testkit::{property, tempdir};

pub(super) const PLAIN: &[super::Plain] = super::plain![
    everything_can_be_said_in_toml,
    the_same_can_be_said_in_json,
    locks_of_other_kinds_have_no_order,
    what_is_wrong_is_named_with_its_place,
    what_is_wrong_in_code_is_named_too,
    no_secret_is_shown,
    a_file_is_named_in_its_errors,
    the_longest_prefix_counts,
];

fn everything_can_be_said_in_toml() {
    let read = Config::from_toml(
        r#"
        [stores]
        main = { url = "redis://localhost" }
        local.url = "sqlite:///tmp/locks.db"

        [defaults]
        store = "main"
        ttl = 20
        wait = "forever"

        [name."nightly report"]
        ttl = "1h 5m"
        wait = "none"
        renew = false
        max_hold = "2h"
        priority = -3
        max_queue = 7
        fair = false
        deadlock_priority = 2
        note = "the report"

        [prefix."slots:"]
        store = "local"
        kind = "semaphore"
        capacity = 10
        wait = 2.5

        [prefix."prices:"]
        kind = "rwlock"
        wait = 0

        [permissions]
        force_release = true
        "#,
    );
    let made = Config::new()
        .store("main", "redis://localhost")
        .and_then(|config| config.store("local", "sqlite:///tmp/locks.db"))
        .map(|config| {
            config
                .defaults(LockConfig {
                    store: Some("main".to_owned()),
                    ttl: Some(Duration::from_secs(20)),
                    wait: Some(WaitTimeout::Unbounded),
                    ..LockConfig::default()
                })
                .permissions(Permissions { force_release: true })
        })
        .and_then(|config| {
            config.name(
                "nightly report",
                LockConfig {
                    ttl: Some(Duration::from_secs(3900)),
                    wait: Some(WaitTimeout::NoWait),
                    renew: Some(false),
                    max_hold: Some(Duration::from_secs(7200)),
                    priority: Some(-3),
                    max_queue: Some(7),
                    fair: Some(false),
                    deadlock_priority: Some(2),
                    note: Some("the report".to_owned()),
                    ..LockConfig::default()
                },
            )
        })
        .and_then(|config| {
            config.prefix(
                "slots:",
                LockConfig {
                    store: Some("local".to_owned()),
                    kind: Some(LockType::Semaphore),
                    capacity: Some(10),
                    wait: Some(WaitTimeout::After(Duration::from_millis(2500))),
                    ..LockConfig::default()
                },
            )
        })
        .and_then(|config| {
            config.prefix(
                "prices:",
                LockConfig {
                    kind: Some(LockType::RwLock),
                    wait: Some(WaitTimeout::NoWait),
                    ..LockConfig::default()
                },
            )
        });
    let read = read.expect("it is right");
    assert_eq!(read, made.expect("it is right"));
    Manager::new(read).expect("it is right, and no store is opened");
}

fn what_is_wrong_is_named_with_its_place() {
    const STORE: &str = "stores.main.url = \"memory://\"\n";
    const TWO: &str = "stores.a.url = \"memory://\"\nstores.b.url = \"memory://\"\n";
    use ErrorKind::{InvalidInput, Unsupported};
    let table: &[(&str, &str, ErrorKind, &[&str])] = &[
        ("", "", InvalidInput, &["no store"]),
        ("", "stores = 5", InvalidInput, &["line 1, column 10", "expected a map"]),
        ("", "stores.main.url = ", InvalidInput, &["line 1, column 19"]),
        ("", "stores.main.url = 5", InvalidInput, &["line 1", "integer `5`", "expected a string"]),
        ("", "stores.main.uri = \"memory://\"", InvalidInput, &["unknown field `uri`", "`url`"]),
        ("", "stores.main.url = \"nonsense://x\"", InvalidInput, &["store \"main\"", "nonsense"]),
        ("", "stores.main.url = \"zookeeper://x\"", Unsupported, &["store \"main\"", "zookeeper"]),
        (STORE, "sotres = 1", InvalidInput, &["line 2, column 1", "unknown field `sotres`"]),
        (STORE, "[defaults]\nttl = \"1 parsec\"", InvalidInput, &["line 3", "1 parsec", "30s"]),
        (STORE, "[defaults]\nttl = -1", InvalidInput, &["line 3", "-1"]),
        (STORE, "[defaults]\nttl = nan", InvalidInput, &["line 3", "NaN"]),
        (STORE, "[defaults]\nttl = true", InvalidInput, &["line 3", "boolean", "seconds"]),
        (STORE, "[defaults]\nttl = \"1ms\"", InvalidInput, &["defaults: ttl is 1ms"]),
        (
            STORE,
            "[defaults]\nstore = \"b\"",
            InvalidInput,
            &["defaults: no store \"b\"", "\"main\""],
        ),
        (STORE, "[name.x]\nstore = \"b\"", InvalidInput, &["name \"x\": no store \"b\""]),
        (STORE, "[prefix.x]\nstore = \"b\"", InvalidInput, &["prefix \"x\": no store \"b\""]),
        (TWO, "[name.x]\nttl = 5", InvalidInput, &["name \"x\": no store is set", "\"a\", \"b\""]),
        (STORE, "[name.x]\nttl = 5\n[name.x]\nttl = 6", InvalidInput, &["line 4", "duplicate key"]),
        (STORE, "[prefix.\"\"]\nttl = 5", InvalidInput, &["prefix \"\"", "the defaults"]),
        (STORE, "[name.\"\"]\nttl = 5", InvalidInput, &["name \"\"", "empty"]),
        (STORE, "[name.x]\nkind = \"mutex\"", InvalidInput, &["line 3", "`mutex`", "`rwlock`"]),
        (STORE, "[name.x]\nkind = \"semaphore\"", InvalidInput, &["name \"x\"", "a capacity"]),
        (
            STORE,
            "[name.x]\nkind = \"semaphore\"\ncapacity = 0",
            InvalidInput,
            &["name \"x\"", "at least 1"],
        ),
        (STORE, "[name.x]\ncapacity = -1", InvalidInput, &["line 3", "-1"]),
        (STORE, "[name.x]\ncapacity = 3", InvalidInput, &["name \"x\"", "exclusive"]),
        (STORE, "[name.x]\nmax_hold = 0", InvalidInput, &["name \"x\": max_hold is 0ns"]),
        (
            STORE,
            "[permissions]\nforce_release = \"yes\"",
            InvalidInput,
            &["line 3", "expected a boolean"],
        ),
        (STORE, "[name.x]\nfair = \"random\"", InvalidInput, &["line 3", "boolean"]),
        (
            STORE,
            "[name.x]\nkind = \"rwlock\"\nfair = false",
            InvalidInput,
            &["name \"x\"", "fair", "rwlock"],
        ),
        (
            STORE,
            "[permissions]\nexvict = true",
            InvalidInput,
            &["line 3", "`exvict`", "`force_release`"],
        ),
    ];
    for (before, text, kind, words) in table {
        let text = format!("{before}{text}");
        let error = Manager::from_toml(&text).expect_err(&text);
        assert_eq!(error.kind(), *kind, "{text}\n{error:?}");
        for word in *words {
            assert!(error.message().contains(word), "{text}\n{error}\nshould name {word}");
        }
    }
}

/// The order of the defaults is that of all exclusive locks.
fn locks_of_other_kinds_have_no_order() {
    let manager = Manager::from_toml(
        r#"
        stores.main.url = "memory://"
        defaults.fair = false
        name.prices.kind = "rwlock"
        "#,
    );
    let manager = manager.expect("it is right");
    for name in ["prices", "other"] {
        let taken = match name {
            "prices" => manager.rwlock(name).expect("one").write().acquire_blocking(),
            _ => manager.lock(name).expect("one").acquire_blocking(),
        };
        assert!(taken.expect("free").is_held());
    }
}

fn the_same_can_be_said_in_json() {
    let toml = r#"
        stores.main.url = "redis://localhost"
        defaults = { ttl = 2.5, wait = "forever", fair = false }
        prefix."slots:" = { kind = "semaphore", capacity = 10, wait = 0, renew = false }
        name."a\"b" = { ttl = "1h 5m" }
        permissions.force_release = true
    "#;
    let json = r#"{
        "stores": {"main": {"url": "redis://localhost"}},
        "defaults": {"ttl": 2.5, "wait": "forever", "fair": false},
        "prefix": {"slots:": {"kind": "semaphore", "capacity": 10, "wait": 0, "renew": false}},
        "name": {"a\"b": {"ttl": "1h 5m"}},
        "permissions": {"force_release": true}
    }"#;
    let read = Config::from_json(json).expect("it is right");
    assert_eq!(read, Config::from_toml(toml).expect("it is right"));
    for (text, message) in [
        ("{\n  \"stroes\": {}}", "the configuration, stroes: unknown field `stroes`"),
        ("", "the configuration, line 1, column 0: EOF while parsing a value"),
        ("{} {}", "the configuration, line 1, column 4: trailing characters"),
        (
            r#"{"stores": "redis://user:canary@host"}"#,
            "the configuration, stores: invalid type: text, expected a map",
        ),
        (
            r#"{"defaults": {"ttl": "redis://user:canary@host"}}"#,
            "the configuration, defaults.ttl: ",
        ),
        (
            r#"{"name": {"redis://user:canary@host": {"ttl": true}}}"#,
            "the configuration, ***: invalid type: boolean",
        ),
    ] {
        let error = Config::from_json(text).expect_err(text);
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert!(error.message().starts_with(message), "{error}");
        assert!(!format!("{error:?}").contains("canary"), "{error:?}");
    }
}

fn what_is_wrong_in_code_is_named_too() {
    let config = || Config::new().store("main", "memory://").expect("the first");
    let wrong = |config: leasehold::Result<Config>, words: &str| {
        let error = config.expect_err(words);
        assert_eq!((error.kind(), error.message()), (ErrorKind::InvalidInput, words));
    };
    wrong(config().store("main", "memory://"), "store \"main\" is defined twice");
    let named = config().name("x", LockConfig::default()).expect("the first");
    wrong(named.name("x", LockConfig::default()), "name \"x\" is defined twice");
    let prefixed = config().prefix("x", LockConfig::default()).expect("the first");
    wrong(prefixed.prefix("x", LockConfig::default()), "prefix \"x\" is defined twice");

    let manager = Manager::new(
        config()
            .store("other", "memory://")
            .and_then(|config| {
                let store = Some("other".to_owned());
                config.name("x", LockConfig { store, ..LockConfig::default() })
            })
            .expect("it is right"),
    )
    .expect("it is right");
    assert!(manager.lock("x").is_ok(), "it is named");
    let error = manager.lock("y").expect_err("nothing names it");
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    assert!(error.message().contains("lock \"y\": no rule"), "{error}");
}

/// Wherever a URL stands, and whatever is wrong with it or beside it.
fn no_secret_is_shown() {
    let wrong = [
        "stores.main = \"redis://user:canary@host\"",
        "stores = \"redis://user:canary@host\"",
        "stores.main.url = [\"redis://user:canary@host\"]",
        "stores.main.url = \"redis://user:canary@host",
        "stores.main.url = \"redis://user:canary@host\" x",
        "stores.main.url = redis://user:canary@host",
        "stores.main.url = \"redis://user:canary@host:port\"",
        "stores.main.url = \"nonsense://user:canary@host\"",
        "stores.main.url = \"redis://user:can\\\"canary\\\"@host:port\"",
        "stores.main.url = \"redis://host/0?password=canary\"",
        "stores.\"redis://user:canary@host\" = 5",
        "\"redis://user:canary@host\" = 5",
        "stores.main.url = \"memory://\"\ndefaults.ttl = \"redis://user:canary@host\"",
        "stores.main.url = \"memory://\"\ndefaults.kind = \"redis://user:canary@host\"",
        "stores.main.url = \"memory://\"\ndefaults.store = \"redis://user:canary@host\"",
        "stores.main.url = \"memory://\"\ndefaults.ttl = [\"a\\\"b\", \"redis://user:canary@host\"]",
    ];
    for text in wrong {
        let error = Manager::from_toml(text).expect_err(text);
        for shown in [format!("{error}"), format!("{error:?}"), error.causes().join("\n")] {
            assert!(!shown.contains("canary"), "{text}\n{shown}");
        }
        assert!(error.message().len() > 20, "{text}: {error}");
    }
    let text = "stores.main.url = \"redis://user:canary@host\"";
    let config = Config::from_toml(text).expect("it is right");
    let manager = Manager::new(config.clone()).expect("it is right");
    for shown in [format!("{config:?}"), format!("{manager:?}"), format!("{:#?}", config.stores)] {
        assert!(!shown.contains("canary") && shown.contains("host"), "{shown}");
    }
}

fn a_file_is_named_in_its_errors() {
    let folder = tempdir("configuration").expect("a folder");
    let path = folder.path().join("locks.toml");
    let error = Manager::from_file(&path).expect_err("there is none");
    assert_eq!(error.kind(), ErrorKind::StoreFailed);
    assert!(error.message().contains("locks.toml"), "{error}");
    std::fs::write(&path, "stores.main.url = \"memory://\"\nx = 1\n").expect("a file");
    let error = Manager::from_file(&path).expect_err("an unknown key");
    assert!(
        error.message().contains("locks.toml") && error.message().contains("line 2"),
        "{error}"
    );
    std::fs::write(&path, "stores.main.url = \"memory://\"\n").expect("a file");
    let manager = Manager::from_file(&path).expect("it is right");
    drop(leasehold::block_on(manager.lock("x").expect("a lock").acquire()).expect("granted"));
}

/// Against the obvious way: all prefixes are looked at, and the longest that fits is taken.
fn the_longest_prefix_counts() {
    let text = || proptest::string::string_regex("[aäb:]{1,6}").expect("a pattern");
    let inputs = (
        proptest::collection::btree_map(text(), 10_u32..20, 0..8),
        proptest::collection::btree_map(text(), 20_u32..30, 0..4),
        proptest::collection::vec(text(), 1..20),
    );
    property(300, &inputs, |(prefixes, names, asked)| {
        let settings = |ttl: &u32| LockConfig {
            ttl: Some(Duration::from_secs(u64::from(*ttl))),
            ..LockConfig::default()
        };
        let all = |rules: &BTreeMap<String, u32>| {
            rules.iter().map(|(rule, ttl)| (rule.clone(), settings(ttl))).collect()
        };
        let config = Config {
            name: all(names),
            prefix: all(prefixes),
            ..Config::new().store("main", "memory://").expect("the first")
        };
        let manager = Manager::new(config).map_err(|error| error.to_string())?;
        for name in asked {
            let longest = prefixes
                .iter()
                .filter(|(prefix, _)| name.starts_with(prefix.as_str()))
                .max_by_key(|(prefix, _)| prefix.len());
            let expected = names.get(name).or(longest.map(|(_, ttl)| ttl)).copied();
            let lease = manager.lock(name).and_then(|lock| lock.acquire_blocking());
            let lease = lease.map_err(|error| error.to_string())?;
            let left = lease.remaining();
            let expected = u64::from(expected.unwrap_or(30));
            let range = Duration::from_secs(expected - 1)..Duration::from_secs(expected);
            if !range.contains(&left) {
                return Err(format!("{name} has {left:?} instead of {expected} s"));
            }
            leasehold::block_on(lease.release());
        }
        Ok(())
    });
}
