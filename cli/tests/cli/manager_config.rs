//! `advise` and `reshard`, which write and apply a manager's configuration.

use leasehold::manager::Manager;

use crate::support::Fixture;

#[test]
fn advise_prints_a_configuration_that_loads() {
    let fixture = Fixture::new();
    let output = fixture.run(["advise", "--consistency=strong", "--compliance=sox,gdpr"]);
    assert!(output.stdout_text().contains("# Store: etcd"), "{output:?}");
    Manager::from_toml(output.stdout_text()).unwrap();
    let output = fixture.run(["advise", "--json", "--holders=3"]);
    let advice: serde_json::Value = serde_json::from_str(output.stdout_text()).unwrap();
    assert_eq!(advice["lock_type"]["choice"], "semaphore");
    let output = fixture.run(["advise", "--cost=free"]);
    assert_eq!(output.code(), Some(64), "{output:?}");
    assert!(output.stderr.contains("low, medium, high"), "{output:?}");
}

#[test]
fn reshard_reports_the_stores_that_it_changed() {
    let fixture = Fixture::new();
    let (url, path) = (fixture.url(), fixture.path("locks.toml"));
    let config =
        format!("stores.a.url = '{url}a'\nstores.b.url = '{url}b'\nshards.all = ['a', 'b']");
    std::fs::write(&path, config).unwrap();
    for expected in ["updated the shard list in a, b", "up to date"] {
        let output = fixture.run(["reshard", "--config", path.to_str().unwrap()]);
        assert!(output.stdout_text().contains(expected), "{output:?}");
    }
}
