//! The Lease objects, and the requests for them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use leasehold::block_on;
use leasehold::raw::default_env;
use leasehold_kubernetes::KubernetesUrl;
use leasehold_testkit::cases;
use leasehold_testkit::leasehold_record::RecordBackend;
use leasehold_testkit::proxy::Proxy;
use leasehold_testkit::server::KubernetesServer;
use serde_json::json;

use super::{Case, edit_lease, lease, lease_path};
use crate::records;
use crate::support::{TTL, acquire, connect};

pub(super) const CASES: &[Case] = cases![
    kubectl_shows_the_holder,
    each_renewal_is_visible_in_whole_seconds,
    foreign_fields_are_kept,
    conditions_are_enforced,
    only_leases_that_leasehold_created_are_swept,
    requests_are_counted,
    one_try_replaces_a_dead_holder,
    limits_are_rejected,
];

fn backend(url: &str) -> Arc<dyn RecordBackend> {
    KubernetesUrl::parse(url).and_then(|url| url.backend(&default_env()?)).expect("a backend")
}

fn kubectl_shows_the_holder(server: &KubernetesServer) {
    let client = connect(&server.url());
    let held = acquire(&client, "shown", Duration::from_secs(30));
    let holder = block_on(client.inspect("shown")).expect("a snapshot").holder.expect("a holder");
    let spec = lease(server, "shown")["spec"].take();
    let identity = spec["holderIdentity"].as_str().expect("an identity");
    assert!(identity.starts_with(&format!("{}_", holder.client_info.host)), "{spec}");
    assert!(spec["leaseDurationSeconds"].as_u64().is_some_and(|it| it >= 33), "{spec}");
    block_on(held.release());
    assert!(lease(server, "shown")["spec"]["holderIdentity"].is_null());
    let _next = acquire(&client, "shown", TTL);
    assert_eq!(lease(server, "shown")["spec"]["leaseTransitions"], 1);
}

/// client-go restarts its timer only if these differ.
fn each_renewal_is_visible_in_whole_seconds(server: &KubernetesServer) {
    let ttl = Duration::from_secs(300);
    let held = acquire(&connect(&server.url()), "renewed", ttl);
    let renew = |_| {
        block_on(held.extend(ttl)).expect("the lease is held");
        let spec = lease(server, "renewed")["spec"].take();
        format!("{:.20} {}", spec["renewTime"].to_string(), spec["leaseDurationSeconds"])
    };
    assert_eq!((0..10).map(renew).collect::<BTreeSet<_>>().len(), 10);
}

fn foreign_fields_are_kept(server: &KubernetesServer) {
    let held = acquire(&connect(&server.url()), "labelled", Duration::from_secs(300));
    edit_lease(server, "labelled", |lease| lease["metadata"]["labels"]["team"] = "a".into());
    block_on(held.extend(Duration::from_secs(400))).expect("a label does not end the lease");
    assert_eq!(lease(server, "labelled")["metadata"]["labels"]["team"], "a");
}

fn conditions_are_enforced(server: &KubernetesServer) {
    records::assert_conditions_are_enforced(&server.url(), &*backend(&server.url()));
}

fn only_leases_that_leasehold_created_are_swept(server: &KubernetesServer) {
    let url = format!("{}&prefix=swept-", server.url());
    let from_chart = json!({"metadata": {"name": "swept-a-chart"}});
    assert_eq!(
        server.request("POST", lease_path("").trim_end_matches('/'), Some(&from_chart)).0,
        201
    );
    block_on(acquire(&connect(&url), "a-chart", TTL).release());
    records::assert_unused_records_are_swept(&backend(&url));
    assert!(records::exists(&*backend(&url), "a-chart"));
}

fn requests_are_counted(server: &KubernetesServer) {
    let proxy = Proxy::start(server.plain_address());
    records::assert_request_counts(&server.url_at(&format!("http://{}", proxy.address())), &proxy);
}

fn one_try_replaces_a_dead_holder(server: &KubernetesServer) {
    records::assert_one_try_replaces_a_dead_holder(&server.url());
}

fn limits_are_rejected(server: &KubernetesServer) {
    records::assert_limits_are_rejected(&server.url());
}
