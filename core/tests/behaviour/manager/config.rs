//! Manager configuration: parsing, validation errors with their location, and redaction of
//! credentials.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold::manager::{Config, LockConfig, LockType, Manager, Permissions};
use leasehold::{ErrorKind, WaitTimeout};
use leasehold_testkit::cases;
use leasehold_testkit::{property, tempdir};

pub(super) const STANDALONE: &[super::Standalone] = cases![
    toml_supports_every_option,
    json_is_equivalent_to_toml,
    default_fairness_applies_only_to_exclusive_locks,
    toml_errors_include_location,
    builder_errors_name_the_rule,
    credentials_are_redacted,
    file_errors_include_path,
    longest_prefix_wins,
];

fn toml_supports_every_option() {
    let parsed = Config::from_toml(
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
    let built = Config::new()
        .store("main", "redis://localhost")
        .and_then(|config| config.store("local", "sqlite:///tmp/locks.db"))
        .map(|config| {
            config
                .defaults(
                    LockConfig::default()
                        .store("main")
                        .ttl(Duration::from_secs(20))
                        .wait(WaitTimeout::Unbounded),
                )
                .permissions(Permissions::default().force_release(true))
        })
        .and_then(|config| {
            config.name(
                "nightly report",
                LockConfig::default()
                    .ttl(Duration::from_secs(3900))
                    .wait(WaitTimeout::NoWait)
                    .renew(false)
                    .max_hold(Duration::from_secs(7200))
                    .priority(-3)
                    .max_queue(7)
                    .fair(false)
                    .deadlock_priority(2)
                    .note("the report"),
            )
        })
        .and_then(|config| {
            config.prefix(
                "slots:",
                LockConfig::default()
                    .store("local")
                    .kind(LockType::Semaphore)
                    .capacity(10)
                    .wait(WaitTimeout::After(Duration::from_millis(2500))),
            )
        })
        .and_then(|config| {
            config.prefix(
                "prices:",
                LockConfig::default().kind(LockType::RwLock).wait(WaitTimeout::NoWait),
            )
        });
    let parsed = parsed.expect("valid config");
    assert_eq!(parsed, built.expect("valid config"));
    Manager::new(parsed).expect("create the manager without connecting");
}

fn toml_errors_include_location() {
    const ONE_STORE: &str = "stores.main.url = \"memory://\"\n";
    const TWO_STORES: &str = "stores.a.url = \"memory://\"\nstores.b.url = \"memory://\"\n";
    use ErrorKind::InvalidInput;
    let cases: &[(&str, &str, ErrorKind, &[&str])] = &[
        ("", "", InvalidInput, &["no store"]),
        ("", "stores = 5", InvalidInput, &["line 1, column 10", "expected a map"]),
        ("", "stores.main.url = ", InvalidInput, &["line 1, column 19"]),
        ("", "stores.main.url = 5", InvalidInput, &["line 1", "integer `5`", "expected a string"]),
        ("", "stores.main.uri = \"memory://\"", InvalidInput, &["unknown field `uri`", "`url`"]),
        ("", "stores.main.url = \"nonsense://x\"", InvalidInput, &["store \"main\"", "nonsense"]),
        (ONE_STORE, "sotres = 1", InvalidInput, &["line 2, column 1", "unknown field `sotres`"]),
        (ONE_STORE, "[defaults]\nttl = \"1 parsec\"", InvalidInput, &["line 3", "1 parsec", "30s"]),
        (ONE_STORE, "[defaults]\nttl = -1", InvalidInput, &["line 3", "-1"]),
        (ONE_STORE, "[defaults]\nttl = nan", InvalidInput, &["line 3", "NaN"]),
        (ONE_STORE, "[defaults]\nttl = true", InvalidInput, &["line 3", "boolean", "seconds"]),
        (ONE_STORE, "[defaults]\nttl = \"1ms\"", InvalidInput, &["defaults: ttl is 1ms"]),
        (
            ONE_STORE,
            "[defaults]\nstore = \"b\"",
            InvalidInput,
            &["defaults: no store \"b\"", "\"main\""],
        ),
        (ONE_STORE, "[name.x]\nstore = \"b\"", InvalidInput, &["name \"x\": no store \"b\""]),
        (ONE_STORE, "[prefix.x]\nstore = \"b\"", InvalidInput, &["prefix \"x\": no store \"b\""]),
        (
            TWO_STORES,
            "[name.x]\nttl = 5",
            InvalidInput,
            &["name \"x\": no store is set", "\"a\", \"b\""],
        ),
        (
            ONE_STORE,
            "[name.x]\nttl = 5\n[name.x]\nttl = 6",
            InvalidInput,
            &["line 4", "duplicate key"],
        ),
        (ONE_STORE, "[prefix.\"\"]\nttl = 5", InvalidInput, &["prefix \"\"", "the defaults"]),
        (ONE_STORE, "[name.\"\"]\nttl = 5", InvalidInput, &["name \"\"", "empty"]),
        (ONE_STORE, "[name.x]\nkind = \"mutex\"", InvalidInput, &["line 3", "`mutex`", "`rwlock`"]),
        (ONE_STORE, "[name.x]\nkind = \"semaphore\"", InvalidInput, &["name \"x\"", "a capacity"]),
        (
            ONE_STORE,
            "[name.x]\nkind = \"semaphore\"\ncapacity = 0",
            InvalidInput,
            &["name \"x\"", "at least 1"],
        ),
        (ONE_STORE, "[name.x]\ncapacity = -1", InvalidInput, &["line 3", "-1"]),
        (ONE_STORE, "[name.x]\ncapacity = 3", InvalidInput, &["name \"x\"", "exclusive"]),
        (ONE_STORE, "[name.x]\nmax_hold = 0", InvalidInput, &["name \"x\": max_hold is 0ns"]),
        (
            ONE_STORE,
            "[permissions]\nforce_release = \"yes\"",
            InvalidInput,
            &["line 3", "expected a boolean"],
        ),
        (ONE_STORE, "[name.x]\nfair = \"random\"", InvalidInput, &["line 3", "boolean"]),
        (
            ONE_STORE,
            "[name.x]\nkind = \"rwlock\"\nfair = false",
            InvalidInput,
            &["name \"x\"", "fair", "rwlock"],
        ),
        (
            ONE_STORE,
            "[permissions]\nexvict = true",
            InvalidInput,
            &["line 3", "`exvict`", "`force_release`"],
        ),
    ];
    for (preamble, text, kind, expected) in cases {
        let text = format!("{preamble}{text}");
        let error = Manager::from_toml(&text).expect_err(&text);
        assert_eq!(error.kind(), *kind, "{text}\n{error:?}");
        for fragment in *expected {
            assert!(
                error.message().contains(fragment),
                "{text}\n{error}\nshould contain {fragment}"
            );
        }
    }
}

fn default_fairness_applies_only_to_exclusive_locks() {
    let manager = Manager::from_toml(
        r#"
        stores.main.url = "memory://"
        defaults.fair = false
        name.prices.kind = "rwlock"
        "#,
    );
    let manager = manager.expect("valid config");
    for name in ["prices", "other"] {
        let lease = match name {
            "prices" => manager.rwlock(name).expect("create the lock").write().acquire_blocking(),
            _ => manager.lock(name).expect("create the lock").acquire_blocking(),
        };
        assert!(lease.expect("acquire a free lock").is_held());
    }
}

fn json_is_equivalent_to_toml() {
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
    let parsed = Config::from_json(json).expect("valid config");
    assert_eq!(parsed, Config::from_toml(toml).expect("valid config"));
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

fn builder_errors_name_the_rule() {
    let config = || Config::new().store("main", "memory://").expect("add to the config");
    let assert_invalid = |config: leasehold::Result<Config>, expected: &str| {
        let error = config.expect_err(expected);
        assert_eq!((error.kind(), error.message()), (ErrorKind::InvalidInput, expected));
    };
    assert_invalid(config().store("main", "memory://"), "store \"main\" is defined twice");
    let named = config().name("x", LockConfig::default()).expect("add to the config");
    assert_invalid(named.name("x", LockConfig::default()), "name \"x\" is defined twice");
    let prefixed = config().prefix("x", LockConfig::default()).expect("add to the config");
    assert_invalid(prefixed.prefix("x", LockConfig::default()), "prefix \"x\" is defined twice");

    let manager = Manager::new(
        config()
            .store("other", "memory://")
            .and_then(|config| config.name("x", LockConfig::default().store("other")))
            .expect("valid config"),
    )
    .expect("valid config");
    assert!(manager.lock("x").is_ok(), "a rule matches the name");
    let error = manager.lock("y").expect_err("no rule matches the name");
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    assert!(error.message().contains("lock \"y\": no rule"), "{error}");
}

/// No output contains the password, wherever the URL appears and whatever the error is.
fn credentials_are_redacted() {
    let invalid_configs = [
        "stores.main = \"redis://user:canary@host\"",
        "stores = \"redis://user:canary@host\"",
        "stores.main.url = [\"redis://user:canary@host\"]",
        "stores.main.url = \"redis://user:canary@host",
        "stores.main.url = \"redis://user:canary@host\" x",
        "stores.main.url = redis://user:canary@host",
        "stores.main.url = \"redis://user:canary@host:port\"",
        "stores.main.url = \"nonsense://user:canary@host\"",
        "stores.main.url = \"redis://user:can\\\"canary\\\"@host:port\"",
        "stores.main.url = \"redis://host/0?passwd=canary\"",
        "stores.\"redis://user:canary@host\" = 5",
        "\"redis://user:canary@host\" = 5",
        "stores.main.url = \"memory://\"\ndefaults.ttl = \"redis://user:canary@host\"",
        "stores.main.url = \"memory://\"\ndefaults.kind = \"redis://user:canary@host\"",
        "stores.main.url = \"memory://\"\ndefaults.store = \"redis://user:canary@host\"",
        "stores.main.url = \"memory://\"\ndefaults.ttl = [\"a\\\"b\", \"redis://user:canary@host\"]",
    ];
    for text in invalid_configs {
        let error = Manager::from_toml(text).expect_err(text);
        for output in [format!("{error}"), format!("{error:?}"), error.causes().join("\n")] {
            assert!(!output.contains("canary"), "{text}\n{output}");
        }
        assert!(error.message().len() > 20, "{text}: {error}");
    }
    let text = "stores.main.url = \"redis://user:canary@host\"";
    let config = Config::from_toml(text).expect("valid config");
    let manager = Manager::new(config.clone()).expect("valid config");
    for output in [format!("{config:?}"), format!("{manager:?}"), format!("{:#?}", config.stores)] {
        assert!(!output.contains("canary") && output.contains("host"), "{output}");
    }
}

fn file_errors_include_path() {
    let dir = tempdir("configuration").expect("create a directory");
    let path = dir.path().join("locks.toml");
    let error = Manager::from_file(&path).expect_err("the file does not exist");
    assert_eq!(error.kind(), ErrorKind::StoreFailed);
    assert!(error.message().contains("locks.toml"), "{error}");
    std::fs::write(&path, "stores.main.url = \"memory://\"\nx = 1\n").expect("write the file");
    let error = Manager::from_file(&path).expect_err("the file has an unknown key");
    assert!(
        error.message().contains("locks.toml") && error.message().contains("line 2"),
        "{error}"
    );
    std::fs::write(&path, "stores.main.url = \"memory://\"\n").expect("write the file");
    let manager = Manager::from_file(&path).expect("valid config");
    drop(
        leasehold::block_on(manager.lock("x").expect("create the lock").acquire())
            .expect("acquire"),
    );
}

/// Compares the manager's lookup with a linear search of all prefixes.
fn longest_prefix_wins() {
    let text = || proptest::string::string_regex("[aäb:]{1,6}").expect("valid regex");
    let inputs = (
        proptest::collection::btree_map(text(), 10_u32..20, 0..8),
        proptest::collection::btree_map(text(), 20_u32..30, 0..4),
        proptest::collection::vec(text(), 1..20),
    );
    property(300, &inputs, |(prefixes, names, lookups)| {
        let lock_config =
            |ttl: &u32| LockConfig::default().ttl(Duration::from_secs(u64::from(*ttl)));
        let to_rules = |rules: &BTreeMap<String, u32>| {
            rules.iter().map(|(rule, ttl)| (rule.clone(), lock_config(ttl))).collect()
        };
        let mut config = Config::new().store("main", "memory://").expect("add to the config");
        config.name = to_rules(names);
        config.prefix = to_rules(prefixes);
        let manager = Manager::new(config).map_err(|error| error.to_string())?;
        for name in lookups {
            let longest = prefixes
                .iter()
                .filter(|(prefix, _)| name.starts_with(prefix.as_str()))
                .max_by_key(|(prefix, _)| prefix.len());
            let expected = names.get(name).or(longest.map(|(_, ttl)| ttl)).copied();
            let lease = manager.lock(name).and_then(|lock| lock.acquire_blocking());
            let lease = lease.map_err(|error| error.to_string())?;
            let remaining = lease.remaining();
            let expected = u64::from(expected.unwrap_or(30));
            let range = Duration::from_secs(expected - 1)..Duration::from_secs(expected);
            if !range.contains(&remaining) {
                return Err(format!("{name} has a ttl of {remaining:?}, expected {expected} s"));
            }
            leasehold::block_on(lease.release());
        }
        Ok(())
    });
}
