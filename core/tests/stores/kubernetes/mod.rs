//! What is specific to Kubernetes. The shared suites cover the lock protocol.

mod connecting;
mod interop;
mod leases;

use leasehold_testkit::server::{KubernetesServer, Shared};
use leasehold_testkit::suite::{self, Test};
use leasehold_testkit::tier::Tier;
use serde_json::Value;

type Case = suite::Case<fn(&KubernetesServer)>;

/// The cases share one server, because it is slow to start.
pub(crate) fn tests() -> Vec<Test> {
    let server = Shared::new("kubernetes", KubernetesServer::start);
    let cases = [interop::CASES, connecting::CASES, leases::CASES].concat();
    suite::tests(Tier::Rest, "kubernetes", &cases, move |case| server.run(case))
}

fn lease_path(name: &str) -> String {
    format!("/apis/coordination.k8s.io/v1/namespaces/default/leases/{name}")
}

fn lease(server: &KubernetesServer, name: &str) -> Value {
    server.request("GET", &lease_path(name), None).1
}

/// Changes a Lease as another program would.
fn edit_lease(server: &KubernetesServer, name: &str, edit: impl Fn(&mut Value)) {
    crate::support::eventually("the edit has no conflict", || {
        let mut object = lease(server, name);
        edit(&mut object);
        server.request("PUT", &lease_path(name), Some(&object)).0 == 200
    });
}
