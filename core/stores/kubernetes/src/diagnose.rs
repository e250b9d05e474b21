//! Reports the cluster and the user that a URL leads to, and the permissions that the user lacks.

use http::{Method, StatusCode};
use leasehold_engine::{Finding, Result, Severity};
use leasehold_record::Traffic;
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::error::{json, object, role_fix};

/// Each verb, with the consequence of its absence.
const VERBS: [(&str, Severity, &str); 5] = [
    ("get", Severity::Error, "no lock can be acquired, unless a Role names its Lease"),
    ("create", Severity::Error, "no lock can be acquired, unless its Lease exists"),
    ("update", Severity::Error, "no lease can be renewed, unless a Role names its Lease"),
    ("list", Severity::Info, "locks, jobs and services cannot be listed"),
    ("delete", Severity::Info, "the Leases of locks that are no longer used stay"),
];

pub(crate) async fn run(
    connection: &Connection,
    namespace: &str,
    findings: &mut Vec<Finding>,
) -> Result<()> {
    let post = async |path: &str, body: Value| {
        connection.send(Method::POST, path, Some(&body), Traffic::Requests).await
    };
    let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"});
    let response = post("/apis/authentication.k8s.io/v1/selfsubjectreviews", review).await?;
    // Servers before 1.28 lack this API.
    let user = json(&response)["status"]["userInfo"]["username"].take();
    let user = user.as_str().unwrap_or("an unknown user");
    let server = connection.endpoint().map(ToString::to_string).unwrap_or_default();
    findings.push(Finding::reached(&format!("namespace {namespace} of {server} as {user}")));

    for (verb, severity, consequence) in VERBS {
        let group = "coordination.k8s.io";
        let request =
            json!({"namespace": namespace, "verb": verb, "group": group, "resource": "leases"});
        let review = json!({
            "apiVersion": "authorization.k8s.io/v1",
            "kind": "SelfSubjectAccessReview",
            "spec": {"resourceAttributes": request},
        });
        let response =
            post("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", review).await?;
        response.dated(())?;
        if object(&response, verb, namespace)?["status"]["allowed"] != true {
            let message = format!("{user} may not {verb} Leases, so {consequence}");
            let fix = role_fix(verb, namespace);
            findings.push(Finding::new(severity, "MISSING_PERMISSION", message, fix));
        }
    }

    // Only a creation shows whether the namespace exists.
    let path = format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases?dryRun=All");
    let response = post(&path, json!({"metadata": {"generateName": "leasehold-"}})).await?;
    if response.status == StatusCode::NOT_FOUND {
        object(&response, "create", namespace)?;
    }
    Ok(())
}
