//! Pods, kubeconfigs, credentials and permissions.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use leasehold::{ErrorKind, block_on};
use leasehold_testkit::server::KubernetesServer;
use leasehold_testkit::{Process, binary, cases, tempdir};

use super::Case;
use crate::doctor::assert_findings;
use crate::http::{response, serve};
use crate::records::{holder, holder_error};
use crate::support::{TTL, acquire, acquire_error, connect, eventually};

pub(super) const CASES: &[Case] = cases![
    pod_needs_no_settings,
    rotated_token_is_used,
    example_role_suffices_and_missing_verbs_are_named,
    brief_refusal_is_an_outage,
    response_that_is_not_a_lease_grants_nothing,
    missing_namespace_is_named,
    url_must_select_the_cluster,
    kubeconfig_files_are_merged,
    exec_plugin_is_run_before_its_token_expires,
    slow_plugin_of_a_process_that_ignores_its_children_works,
];

const ROLE: &str = include_str!("../../../../examples/kubernetes/role.yaml");
const DEPLOYMENT: &str = include_str!("../../../../examples/kubernetes/deployment.yaml");

/// Creates a namespace with the example's Role, and returns its account's token.
fn set_up(server: &KubernetesServer, namespace: &str) -> String {
    server.create_namespace(namespace);
    server.apply(namespace, ROLE);
    let token = server.token_of(namespace, "leasehold");
    let dir = tempdir("token").expect("a directory");
    let client = connect(&url_with_token(server, namespace, &dir.path().join("token"), &token));
    eventually("the Role applies", || block_on(client.ping()).is_ok());
    token
}

fn url_with_token(server: &KubernetesServer, namespace: &str, file: &Path, token: &str) -> String {
    fs::write(file, token).expect("write the token");
    let (address, ca, file) = (server.address(), server.file("ca.crt"), file.display());
    format!("kubernetes://{namespace}?endpoint=https://{address}&ca={ca}&token_file={file}")
}

/// The holder gets a pod's files in a mount namespace of its own.
fn pod_needs_no_settings(server: &KubernetesServer) {
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--mount", "sh", "-ec"]).env_remove("KUBECONFIG");
        command
    };
    if !unshare().arg("mount -t tmpfs none /var/run/").status().is_ok_and(|it| it.success()) {
        return eprintln!("this machine allows no mount namespace");
    }
    let script = r#"mount -t tmpfs none /var/run/; dir=/var/run/secrets/kubernetes.io/serviceaccount
        mkdir -p $dir; cp "$CA" $dir/ca.crt; printf %s "$TOKEN" >$dir/token
        exec "$0" kubernetes://pod a 5000"#;
    let mut command = unshare();
    command.arg(script).arg(binary("leasehold-testkit", "holder"));
    command.env("CA", server.file("ca.crt")).env("TOKEN", set_up(server, "pod"));
    command.env("KUBERNETES_SERVICE_HOST", "127.0.0.1");
    command.env("KUBERNETES_SERVICE_PORT", server.address().port().to_string());
    Process::start(&mut command).wait_for("granted");
}

fn rotated_token_is_used(server: &KubernetesServer) {
    let dir = tempdir("token").expect("a directory");
    let file = dir.path().join("token");
    let url = url_with_token(server, "rotated", &file, &set_up(server, "rotated"));
    let lease = acquire(&connect(&url), "a", Duration::from_secs(300));
    // A token is valid only as long as its account exists.
    server.request("DELETE", "/api/v1/namespaces/rotated/serviceaccounts/leasehold", None);
    let renew = || block_on(lease.extend(Duration::from_secs(300)));
    eventually("the token is refused", || renew().is_err_and(|it| it.message().contains("401")));
    server.apply("rotated", ROLE.split("\n---\n").next().expect("the account"));
    fs::write(&file, server.token_of("rotated", "leasehold")).expect("write the token");
    renew().expect("the new token is read");
}

fn example_role_suffices_and_missing_verbs_are_named(server: &KubernetesServer) {
    let dir = tempdir("token").expect("a directory");
    let token = set_up(server, "example");
    server.apply("example", DEPLOYMENT);
    let url = url_with_token(server, "example", &dir.path().join("token"), &token);
    let client = connect(&url);
    let election = client.election("scheduler");
    let leadership = block_on(election.campaign().into_future()).expect("the Role suffices");
    block_on(leadership.resign());
    let error = block_on(client.list("", None, 10)).expect_err("it cannot list");
    assert_eq!(error.kind(), ErrorKind::StoreFailed);
    assert!(error.message().contains("the verb \"list\""), "{error}");
    let reached = "info REACHED: as system:serviceaccount:example:leasehold";
    let missing = ["info MISSING_PERMISSION: not list", "info MISSING_PERMISSION: not delete"];
    assert_findings(&url, &[reached, missing[0], missing[1]]);

    let elsewhere = url.replace("://example", "://default");
    acquire_error(&elsewhere, "in namespace default that has the verb \"get\"");
    let findings = crate::doctor::diagnose(&connect(&elsewhere));
    assert_eq!(findings.iter().filter(|it| it.severity == leasehold::Severity::Error).count(), 3);
}

/// A server that has just started behaves like one without the Role.
fn brief_refusal_is_an_outage(server: &KubernetesServer) {
    let dir = tempdir("token").expect("a directory");
    let token = set_up(server, "refused");
    let client = connect(&url_with_token(server, "refused", &dir.path().join("token"), &token));
    block_on(client.ping()).expect("the Role applies");
    server.request("DELETE", "/apis/rbac.authorization.k8s.io/v1/namespaces/refused/roles", None);
    eventually("the Role is gone", || block_on(client.ping()).is_err());
    let error = block_on(client.lock("a").try_acquire()).expect_err("a refusal");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable);
    assert!(error.message().contains("the verb \"get\""), "{error}");
}

fn response_that_is_not_a_lease_grants_nothing(_: &KubernetesServer) {
    for body in [r#"{"status": "ok"}"#, r#"{"kind": "Lease", "metadata": "x"}"#] {
        let address =
            serve(move |_| response("200 OK\r\ndate: Thu, 01 Jan 2026 00:00:00 GMT", body));
        acquire_error(&format!("kubernetes://default?endpoint=http://{address}"), "is not a Lease");
    }
}

fn missing_namespace_is_named(server: &KubernetesServer) {
    let url = server.url().replace("://default", "://typo");
    acquire_error(&url, "kubectl create namespace typo");
    let findings = crate::doctor::diagnose(&connect(&url));
    assert!(format!("{findings:?}").contains("kubectl create namespace typo"), "{findings:?}");
}

fn url_must_select_the_cluster(_: &KubernetesServer) {
    let dir = tempdir("kubeconfig").expect("a directory");
    let path = dir.path().join("config").display().to_string();
    fs::write(&path, "current-context: staging").expect("write the kubeconfig");
    let in_pod = [("KUBECONFIG", &*path), ("KUBERNETES_SERVICE_HOST", "127.0.0.1")];
    for variables in [&in_pod[..1], &in_pod] {
        let error = holder_error("kubernetes://a", variables);
        assert!(error.contains("kubernetes://a?context=staging"), "{error}");
    }
}

fn kubeconfig(server: &KubernetesServer, user: &str) -> String {
    format!(
        "clusters: [{{name: c, cluster: {{server: 'https://{}', certificate-authority: ca.crt}}}}]\n\
         contexts: [{{name: prod, context: {{cluster: c, user: u}}}}]\n\
         users: [{{name: u, user: {user}}}]\n",
        server.address()
    )
}

fn kubeconfig_files_are_merged(server: &KubernetesServer) {
    let dir = tempdir("kubeconfig").expect("a directory");
    let first = dir.path().join("first");
    fs::write(&first, "users: [{name: u, user: {token: admin}}]").expect("write a file");
    // Its paths are relative to itself, and its user is hidden.
    let second = server.file("merged.yaml");
    let with_certificate =
        kubeconfig(server, "{client-certificate: client.crt, client-key: client.key}");
    fs::write(&second, with_certificate).expect("write a file");
    let list = format!("{}:/missing:{second}", first.display());
    holder("kubernetes://default?context=prod", "merged", 5000, &[("KUBECONFIG", &list)])
        .wait_for("granted");

    let url = format!("kubernetes://default?context=prod&kubeconfig={second}");
    acquire_error(&url, "User \"leasehold test client\" cannot get");
    acquire_error(&url.replace("=prod", "=typo"), "no context \"typo\"; it has [\"prod\"]");
}

fn exec_plugin_is_run_before_its_token_expires(server: &KubernetesServer) {
    let plugin = server.file("plugin");
    let script = r#"#!/bin/sh
        case $KUBERNETES_EXEC_INFO in *ExecCredential*) echo run >>"$0.log" ;; esac
        [ "$1" = 7 ] || { echo "log in first" >&2; exit 1; }
        expiry=$(date -u -d '4 seconds' +%FT%TZ)
        echo "{\"status\": {\"token\": \"$NAME\", \"expirationTimestamp\": \"$expiry\"}}""#;
    fs::write(&plugin, script).expect("write the plugin");
    fs::set_permissions(&plugin, fs::Permissions::from_mode(0o755)).expect("make it executable");
    let url = |argument: u32| {
        let path = server.file(&format!("exec-{argument}.yaml"));
        let exec = format!(
            "{{command: ./plugin, args: [{argument}], env: [{{name: NAME, value: admin}}]}}"
        );
        fs::write(&path, kubeconfig(server, &format!("{{exec: {exec}}}"))).expect("write a file");
        format!("kubernetes://default?context=prod&kubeconfig={path}")
    };
    let lease = acquire(&connect(&url(7)), "exec", TTL.min(Duration::from_secs(3)));
    let runs = || fs::read_to_string(format!("{plugin}.log")).unwrap_or_default().lines().count();
    eventually("the plugin has run three times", || runs() >= 3);
    assert!(lease.is_held());
    acquire_error(&url(8), "log in first");
}

/// It takes longer than a request may, and leaves a child that has its standard error.
fn slow_plugin_of_a_process_that_ignores_its_children_works(server: &KubernetesServer) {
    let script = r#"sleep 30 >/dev/null & sleep 6; echo "{\"status\": {\"token\": \"admin\"}}""#;
    let path = server.file("slow.yaml");
    let user = format!("{{exec: {{command: sh, args: [-c, '{script}']}}}}");
    fs::write(&path, kubeconfig(server, &user)).expect("write a file");
    let mut command = Command::new("env");
    command.arg("--ignore-signal=CHLD").arg(binary("leasehold-testkit", "holder"));
    command.args([&format!("kubernetes://default?context=prod&kubeconfig={path}"), "slow", "5000"]);
    Process::start(&mut command).wait_for("granted");
}
