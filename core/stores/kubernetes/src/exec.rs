//! Runs a kubeconfig's credential plugin, as EKS, GKE and AKS use.
//!
//! <https://kubernetes.io/docs/reference/config-api/client-authentication.v1/>

use std::process::Command;

use base64::prelude::{BASE64_STANDARD, Engine};
use jiff::Timestamp;
use leasehold_engine::{Error, ErrorKind, Result};
use leasehold_http::{Endpoint, parse_json, redact_diagnostic, run_command};
use leasehold_net::tls::Pem;
use serde_json::json;
use yaml_rust2::Yaml;

use crate::access::{Trust, User, bearer};
use crate::kubeconfig::Section;

/// Returns the plugin's credentials, and their expiry in seconds since the epoch.
pub(crate) async fn run(
    plugin: &Section<'_>,
    endpoint: &Endpoint,
    trust: &Trust,
) -> Result<(User, Option<i64>)> {
    let program = plugin.text("command").unwrap_or_default();
    let failed = |problem: &str| {
        let message = format!("the kubeconfig's credential plugin {program:?} {problem}");
        Error::new(ErrorKind::StoreFailed, message)
    };
    let output = run_command(command(plugin, endpoint, trust)).await.map_err(|cause| {
        let hint = plugin.text("installHint").unwrap_or("install it, or add it to PATH");
        failed(&format!("cannot be started: {}", hint.trim())).with_source(cause)
    })?;
    if output.code != 0 {
        let stderr = redact_diagnostic(&String::from_utf8_lossy(&output.stderr));
        return Err(failed(&format!("failed with status {}: {stderr}", output.code)));
    }
    parse_output(program, &output.stdout)
        .ok_or_else(|| failed("printed no ExecCredential with a token or a certificate"))
}

pub(crate) fn parse_output(program: &str, output: &[u8]) -> Option<(User, Option<i64>)> {
    let credential = parse_json(output);
    let text = |field: &str| credential["status"][field].as_str().filter(|text| !text.is_empty());
    let pem = |field: &str| {
        Some(Pem { origin: format!("the output of {program:?}"), bytes: text(field)?.into() })
    };
    let user = User {
        authorization: text("token").map(bearer),
        identity: pem("clientCertificateData").zip(pem("clientKeyData")),
    };
    if user.authorization.is_none() && user.identity.is_none() {
        return None;
    }
    let expiry = text("expirationTimestamp").and_then(|time| time.parse::<Timestamp>().ok());
    Some((user, expiry.map(Timestamp::as_second)))
}

pub(crate) fn command(plugin: &Section<'_>, endpoint: &Endpoint, trust: &Trust) -> Command {
    let program = plugin.text("command").unwrap_or_default();
    let path = plugin.path("command").filter(|_| program.contains(std::path::is_separator));
    let mut command = Command::new(path.as_deref().unwrap_or(program));
    let items = |field: &str| plugin.fields[field].as_vec().into_iter().flatten();
    command.args(items("args").map(scalar));
    command.envs(items("env").map(|item| (scalar(&item["name"]), scalar(&item["value"]))));
    let mut spec = json!({"interactive": false});
    if plugin.fields["provideClusterInfo"].as_bool() == Some(true) {
        let ca = trust.ca.as_ref().map(|ca| BASE64_STANDARD.encode(&ca.bytes));
        spec["cluster"] = json!({"server": endpoint.to_string(), "certificate-authority-data": ca});
    }
    let version = plugin.text("apiVersion");
    let request = json!({"apiVersion": version, "kind": "ExecCredential", "spec": spec});
    command.env("KUBERNETES_EXEC_INFO", request.to_string());
    command
}

/// An argument such as an account number may have been written without quotes.
fn scalar(value: &Yaml) -> String {
    match value {
        Yaml::String(text) | Yaml::Real(text) => text.clone(),
        Yaml::Integer(number) => number.to_string(),
        Yaml::Boolean(flag) => flag.to_string(),
        _ => String::new(),
    }
}
