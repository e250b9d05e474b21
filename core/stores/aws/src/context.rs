//! The files, programs, HTTP requests and hashes that `reqsign` needs.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fmt;
use std::process::Command;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use leasehold_engine::raw::runtime::{read_file, timeout_at};
use leasehold_engine::raw::{BootTime, Env};
use leasehold_http::{Endpoint, HttpClient, Tls, run_command};
use leasehold_record::Traffic;
use reqsign_core::crypto::CryptoProvider;
use reqsign_core::{
    CommandExecute, CommandOutput, Context, Error, FileRead, HttpSend, Result, StaticEnv,
};
use ring::{digest, hmac};

use crate::connection::MAX_BODY_BYTES;
use crate::options::{AwsOptions, region_from_variables};

/// The address of EC2's metadata service, which never responds elsewhere.
const METADATA_HOST: &str = "169.254.169.254";
/// The timeout of AWS's SDKs for that service.
const METADATA_TIMEOUT: Duration = Duration::from_secs(1);
/// The agents of EC2, ECS and EKS, which are on the same host and have no TLS.
const AGENT_HOSTS: [&str; 5] =
    [METADATA_HOST, "fd00:ec2::254", "169.254.170.2", "169.254.170.23", "fd00:ec2::23"];

pub(crate) fn new(env: &Env, options: &AwsOptions) -> Context {
    Context::new()
        .with_env(variables(options))
        .with_file_read(System)
        .with_command_execute(System)
        .with_http_send(Network { env: env.clone(), tls: options.tls() })
        .with_crypto(Ring)
}

/// Returns the variables as the AWS CLI reads them. An empty one counts as unset.
fn variables(options: &AwsOptions) -> StaticEnv {
    let as_text =
        |(name, value): (OsString, OsString)| name.into_string().ok().zip(value.into_string().ok());
    let mut envs: HashMap<_, _> = std::env::vars_os().filter_map(as_text).collect();
    envs.retain(|_, value| !value.is_empty());
    if let Some(profile) = envs.get("AWS_DEFAULT_PROFILE").cloned() {
        envs.entry("AWS_PROFILE".to_owned()).or_insert(profile);
    }
    // A role is assumed in some region.
    let region = options.region.clone().or_else(region_from_variables);
    envs.extend(region.map(|region| ("AWS_REGION".to_owned(), region)));
    StaticEnv { home_dir: std::env::home_dir(), envs }
}

#[derive(Debug)]
struct System;

impl FileRead for System {
    async fn file_read(&self, path: &str) -> Result<Vec<u8>> {
        read_file(path).await.map_err(|cause| {
            Error::config_invalid(format!("cannot read {path:?}")).with_source(cause)
        })
    }
}

impl CommandExecute for System {
    async fn command_execute(&self, program: &str, args: &[&str]) -> Result<CommandOutput> {
        let mut command = Command::new(program);
        command.args(args);
        let output = run_command(command).await.map_err(|cause| {
            Error::command_unavailable(format!("cannot start {program:?}")).with_source(cause)
        })?;
        Ok(CommandOutput { status: output.code, stdout: output.stdout, stderr: output.stderr })
    }
}

struct Network {
    env: Env,
    tls: Tls,
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Network")
    }
}

/// Credentials are loaded rarely, so each request has its own connection.
impl HttpSend for Network {
    async fn http_send(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        let uri = request.uri();
        let origin = uri.scheme().zip(uri.authority()).map(|(a, b)| format!("{a}://{b}"));
        let endpoint = origin.as_deref().and_then(Endpoint::parse);
        let endpoint = endpoint.ok_or_else(|| Error::config_invalid("the URL is invalid"))?;
        if !endpoint.is_confidential() && !AGENT_HOSTS.contains(&endpoint.host().as_str()) {
            let message = format!("{endpoint} would send credentials without TLS: use https://");
            return Err(Error::config_invalid(message));
        }
        let is_metadata = endpoint.host() == METADATA_HOST;
        let deadline =
            if is_metadata { self.env.now() + METADATA_TIMEOUT } else { BootTime::NEVER };
        let client = HttpClient::new(&self.env, endpoint, MAX_BODY_BYTES);
        let send = client.send(request, &self.tls, Traffic::Requests);
        let received = timeout_at(&self.env, deadline, send).await;
        let received = received.unwrap_or_else(|| Err(leasehold_engine::Error::no_response()));
        let received = received.map_err(|cause| {
            let message = format!("the request to {} failed", client.endpoint());
            Error::unexpected(message).with_source(cause).set_retryable(true)
        })?;
        let mut response = Response::new(received.body);
        *response.status_mut() = received.status;
        *response.headers_mut() = received.headers;
        Ok(response)
    }
}

/// The hashes of `ring`, which TLS links anyway. SHA-1 only names the files of the SSO cache.
#[derive(Debug)]
pub(crate) struct Ring;

impl CryptoProvider for Ring {
    fn sha1(&self, input: &[u8]) -> Result<[u8; 20]> {
        to_array(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, input))
    }

    fn sha256(&self, input: &[u8]) -> Result<[u8; 32]> {
        to_array(digest::digest(&digest::SHA256, input))
    }

    fn hmac_sha1(&self, key: &[u8], input: &[u8]) -> Result<[u8; 20]> {
        to_array(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, key), input))
    }

    fn hmac_sha256(&self, key: &[u8], input: &[u8]) -> Result<[u8; 32]> {
        to_array(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), input))
    }
}

fn to_array<const N: usize>(hash: impl AsRef<[u8]>) -> Result<[u8; N]> {
    hash.as_ref().try_into().map_err(|_| Error::unexpected("a hash has the wrong length"))
}
