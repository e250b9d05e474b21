//! The store contract on the embedded stores, on Redis (also a simulated one) and on Valkey: one
//! test per store and case. A server without scripts (`lua=no`) has the cases of what it declares.
//!
//! `sqlite-real` runs the cases that need no time to pass on the machine's own clock and threads:
//! what the virtual clock could hide.

use std::fs;
use std::path::Path;

use leasehold::store::redis::Dialect;
use leasehold::store::{Capabilities, FaultTolerance, SupportedModes, TokenSource};
use leasehold_testkit::contract::{
    Make, MemoryRig, RedisRig, Rig, Seat, SimRedisRig, SqliteRig, UNIVERSAL_CASES, UniversalCase,
    Way, all, of_a_bare_lock, passed, trials,
};
use leasehold_testkit::server::{Flavour, RedisSetup, on_redis};
use libtest_mimic::{Arguments, Failed, Trial};

fn main() {
    let (cases, bare) = (all(), of_a_bare_lock());
    let instant: Vec<_> = cases.iter().copied().filter(|case| !case.waits).collect();
    let memory: Make = || Ok(Box::new(MemoryRig::new(1)));
    let sqlite: Make = || SqliteRig::new(1).map(|rig| Box::new(rig) as _);
    let real: Make = || SqliteRig::real().map(|rig| Box::new(rig) as _);
    let mut all = trials("memory", memory, &cases);
    all.extend(trials("sqlite", sqlite, &cases));
    all.extend(trials("sqlite-real", real, &instant));
    let simulated: Make = || Ok(Box::new(SimRedisRig::new(1)));
    // The simulated server searches its hashes linearly, so its speed says nothing about the scripts.
    let untimed = trials("redis-simulated", simulated, &cases).into_iter();
    all.extend(untimed.filter(|trial| !trial.name().ends_with("costs_a_request_no_more")));
    let redis: Make = || RedisRig::new(Flavour::Redis, Way::Plain).map(|rig| Box::new(rig) as _);
    let valkey: Make = || RedisRig::new(Flavour::Valkey, Way::Plain).map(|rig| Box::new(rig) as _);
    let redis6: Make = || RedisRig::new(Flavour::Redis6, Way::Plain).map(|rig| Box::new(rig) as _);
    let acl: Make = || RedisRig::new(Flavour::Redis, Way::MinimalAcl).map(|rig| Box::new(rig) as _);
    let tls: Make = || RedisRig::new(Flavour::Redis, Way::Tls).map(|rig| Box::new(rig) as _);
    let signal: Make = || dialect(Way::Dialect(Dialect::PythonRedisLock));
    let redisson: Make = || dialect(Way::Dialect(Dialect::Redisson));
    let dual_signal: Make = || dialect(Way::Dual(Dialect::PythonRedisLock));
    let dual_redisson: Make = || dialect(Way::Dual(Dialect::Redisson));
    let no_lua: Make = || Ok(Box::new(SimRedisRig::without_lua(1)));
    let redis8: Make = || RedisRig::new(Flavour::Redis8, Way::NoLua).map(|rig| Box::new(rig) as _);
    let valkey9: Make =
        || RedisRig::new(Flavour::Valkey9, Way::NoLua).map(|rig| Box::new(rig) as _);
    for (store, make) in [("nolua-simulated", no_lua), ("redis8", redis8), ("valkey9", valkey9)] {
        all.extend(trials(store, make, &bare));
    }
    for (store, make) in [
        ("redis", redis),
        ("valkey", valkey),
        ("redis6", redis6),
        ("redis-acl", acl),
        ("redis-tls", tls),
        ("redis-python-redis-lock", signal),
        ("redis-redisson", redisson),
        ("redis-dual-python-redis-lock", dual_signal),
        ("redis-dual-redisson", dual_redisson),
    ] {
        all.extend(trials(store, make, &cases));
    }
    // Sorted by store, so that the etcd cases overlap and share one cluster.
    let mut universal: Vec<_> = UNIVERSAL_CASES.iter().flat_map(universal).collect();
    universal.sort_by(|a, b| a.name().cmp(b.name()));
    all.extend(universal);
    all.push(Trial::test("each_store_declares_what_it_can_do", declared));
    let conclusion = libtest_mimic::run(&Arguments::from_args(), all);
    if conclusion.num_filtered_out == 0 {
        // For the table in FEATURES.md, which scripts/scenarios holds to it.
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("../scenarios");
        fs::create_dir_all(&folder).expect("a folder");
        fs::write(folder.join("contract.tsv"), passed()).expect("a file");
    }
    conclusion.exit();
}

/// Returns the trials of one universal case, one for each store.
fn universal(&(name, case): &UniversalCase) -> Vec<Trial> {
    let title = |store: &str| format!("{store}::universal::{name}");
    let server = |flavour: Flavour| {
        let run = move || on_redis(&RedisSetup::new(flavour), |server| case(&server.url()));
        Trial::ignorable_test(title(flavour.name()), run)
    };
    vec![
        Trial::test(title("memory"), move || {
            case(&format!("memory://{name}"));
            Ok(())
        }),
        Trial::test(title("sqlite"), move || {
            let folder = leasehold_testkit::folder("contract")?;
            case(&format!("sqlite://{}/locks.db", folder.path().display()));
            Ok(())
        }),
        server(Flavour::Redis),
        server(Flavour::Valkey),
        #[cfg(feature = "etcd")]
        Trial::ignorable_test(title("etcd"), move || leasehold_testkit::server::on_etcd(case)),
    ]
}

/// A case about what its store does not declare has nothing to play, and passes. So a store that declares less
/// than it did would pass them all: what each declares is written down here once more.
fn declared() -> Result<(), Failed> {
    let memory = Capabilities {
        store: "memory",
        modes: SupportedModes { exclusive: true, shared: true, permits: true },
        token_source: TokenSource::Clock,
        push: true,
        queue: true,
        priorities: true,
        upgrade: true,
        transfer: true,
        tombstones: true,
        max_atomic_batch: usize::MAX,
        unrenewed_leases_expire: true,
        local_clock: true,
        fault_tolerance: FaultTolerance {
            holder_crash: true,
            store_restart: false,
            clock_step: true,
        },
    };
    let survives = FaultTolerance { store_restart: true, ..memory.fault_tolerance };
    let sqlite = Capabilities { store: "sqlite", fault_tolerance: survives, ..memory };
    let survives = FaultTolerance { clock_step: false, ..memory.fault_tolerance };
    let redis =
        Capabilities { store: "redis", local_clock: false, fault_tolerance: survives, ..memory };
    let kinds = SupportedModes { exclusive: true, shared: false, permits: false };
    let dual = Capabilities { modes: kinds, ..redis };
    let bare = Capabilities {
        store: "redis-without-lua",
        token_source: TokenSource::None,
        push: false,
        queue: false,
        tombstones: false,
        priorities: false,
        upgrade: false,
        transfer: false,
        max_atomic_batch: 1,
        ..dual
    };
    let rigs: [(Box<dyn Rig>, Capabilities); 5] = [
        (Box::new(MemoryRig::new(1)), memory),
        (Box::new(SqliteRig::new(1)?), sqlite),
        (Box::new(SimRedisRig::new(1)), redis),
        (Box::new(SimRedisRig::with(1, Some(Dialect::Redisson))), dual),
        (Box::new(SimRedisRig::without_lua(1)), bare),
    ];
    for (rig, expected) in rigs {
        assert_eq!(*rig.store(Seat::First).capabilities(), expected);
    }
    Ok(())
}

fn dialect(way: Way) -> Result<Box<dyn Rig>, String> {
    RedisRig::new(Flavour::Redis, way).map(|rig| Box::new(rig) as _)
}
