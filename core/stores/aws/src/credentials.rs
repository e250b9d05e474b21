//! AWS's standard credential chain.
//!
//! `reqsign`'s own chain moves on when a source fails. A pod whose role is briefly unavailable would then
//! become its node, perhaps in another account, and the cause would be hidden. Here the first source that
//! is configured decides.

use std::error::Error as StdError;

use leasehold_engine::raw::Env;
use leasehold_engine::raw::runtime::read_file;
use leasehold_engine::{Error, ErrorKind, Result};
use leasehold_http::{Loaded, redact_diagnostic};
use reqsign_aws_core::{
    AssumeRoleWithWebIdentityCredentialProvider, Credential, DefaultCredentialProvider,
    ECSCredentialProvider, IMDSv2CredentialProvider, ProcessCredentialProvider,
};
use reqsign_core::{Context, ProvideCredential};

use crate::context;
use crate::options::AwsOptions;

pub(crate) async fn load(env: Env, options: AwsOptions) -> Result<Loaded<Credential>> {
    let context = context::new(&env, &options);
    let mut credential = match (options.access_key, options.profile) {
        (Some((access_key_id, secret_access_key)), _) => {
            Credential { access_key_id, secret_access_key, ..Credential::default() }
        }
        (None, Some(profile)) => of_profile(&context, &profile).await?,
        (None, None) => of_environment(&context).await?,
    };
    // The signer would refuse credentials that the server may still accept.
    let expiry = credential.expires_in.take().map(|time| time.as_second());
    Ok(Loaded::until(&env, credential, expiry))
}

async fn of_environment(context: &Context) -> Result<Credential> {
    let keys = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(|name| context.env_var(name));
    if keys[0].is_some() != keys[1].is_some() {
        let message = "set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither";
        return Err(Error::new(ErrorKind::StoreFailed, message));
    }
    let local = DefaultCredentialProvider::builder().no_web_identity().no_process().no_ecs();
    let web_identity = AssumeRoleWithWebIdentityCredentialProvider::new();
    if let Some(credential) = ask(context, local.no_imds().build(), "the profile").await? {
        return Ok(credential);
    }
    if let Some(credential) = ask(context, ProcessCredentialProvider::new(), "the process").await? {
        return Ok(credential);
    }
    ensure_profile_is_meant_to_be_empty(context).await?;
    if context.env_var("AWS_WEB_IDENTITY_TOKEN_FILE").is_some()
        && context.env_var("AWS_ROLE_ARN").is_none()
    {
        let message = "AWS_WEB_IDENTITY_TOKEN_FILE is set: set AWS_ROLE_ARN too";
        return Err(Error::new(ErrorKind::StoreFailed, message));
    }
    if let Some(credential) = ask(context, web_identity, "the web identity").await? {
        return Ok(credential);
    }
    if let Some(credential) = ask(context, ECSCredentialProvider::new(), "the container").await? {
        return Ok(credential);
    }
    let message = "found no AWS credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, add \
        profile=NAME to the store URL, or give this pod, task or instance a role";
    let missing = Error::new(ErrorKind::StoreFailed, message);
    match IMDSv2CredentialProvider::new().provide_credential(context).await {
        Ok(credential) => credential.ok_or(missing),
        Err(cause) => Err(missing.with_source(describe(&cause))),
    }
}

/// `reqsign` treats a profile that it cannot read like one without credentials. A profile that is only in the
/// configuration may well have nothing but a region.
async fn ensure_profile_is_meant_to_be_empty(context: &Context) -> Result<()> {
    const IDENTITY_KEYS: [&str; 6] =
        ["aws_access", "aws_secret", "credential_", "login_", "role_arn", "sso_"];
    let selected = context.env_var("AWS_PROFILE");
    let profile = selected.as_deref().unwrap_or("default");
    let config = read_settings(context, "AWS_CONFIG_FILE", "config").await;
    let credentials = read_settings(context, "AWS_SHARED_CREDENTIALS_FILE", "credentials").await;
    let settings = lines_of_profile(&config, profile);
    let is_unknown = selected.is_some() && settings.is_empty();
    let names_identity =
        settings.iter().any(|line| IDENTITY_KEYS.iter().any(|key| line.starts_with(key)));
    if is_unknown || names_identity || !lines_of_profile(&credentials, profile).is_empty() {
        return Err(no_credentials_in(profile));
    }
    Ok(())
}

/// Returns the file that `variable` names, or else `file` in `~/.aws`. A missing one is empty.
async fn read_settings(context: &Context, variable: &str, file: &str) -> String {
    let default = || context.home_dir().unwrap_or_default().join(".aws").join(file);
    let path = context.env_var(variable).map_or_else(default, Into::into);
    String::from_utf8_lossy(&read_file(path).await.unwrap_or_default()).into_owned()
}

/// Returns the lines of a profile's sections with their headers, in lower case.
pub(crate) fn lines_of_profile(text: &str, profile: &str) -> Vec<String> {
    let headers = [format!("[{profile}"), format!("[profile {profile}")];
    let mut is_inside = false;
    let mut lines = Vec::new();
    for line in text.lines().map(str::trim) {
        if line.starts_with('[') {
            is_inside = headers.iter().any(|header| line.trim_end_matches(']') == header);
        }
        if is_inside {
            lines.push(line.to_lowercase());
        }
    }
    lines
}

/// A profile in the URL overrides all variables.
pub(crate) async fn of_profile(context: &Context, profile: &str) -> Result<Credential> {
    let files = DefaultCredentialProvider::builder().with_profile(profile).no_env();
    let files = files.no_web_identity().no_process().no_ecs().no_imds().build();
    if let Some(credential) = ask(context, files, "the profile").await? {
        return Ok(credential);
    }
    let process = ProcessCredentialProvider::new().with_profile(profile);
    ask(context, process, "the process").await?.ok_or_else(|| no_credentials_in(profile))
}

fn no_credentials_in(profile: &str) -> Error {
    let message = format!(
        "the AWS profile {profile:?} does not exist or has no usable credentials: run `aws configure \
         --profile {profile}`; a credential_process belongs in the config file"
    );
    Error::new(ErrorKind::StoreFailed, message)
}

async fn ask(
    context: &Context,
    provider: impl ProvideCredential<Credential = Credential>,
    source: &str,
) -> Result<Option<Credential>> {
    provider.provide_credential(context).await.map_err(|cause| {
        let kind =
            if cause.is_retryable() { ErrorKind::StoreUnavailable } else { ErrorKind::StoreFailed };
        Error::new(kind, format!("cannot get the AWS credentials of {source}"))
            .with_source(describe(&cause))
    })
}

/// Returns the messages of an error and its causes. Those of parsers are left out, because they quote
/// their input.
fn describe(error: &reqsign_core::Error) -> String {
    let mut messages = Vec::new();
    let first: &(dyn StdError + 'static) = error;
    for cause in std::iter::successors(Some(first), |&cause| cause.source()) {
        if let Some(own) = cause.downcast_ref::<Error>() {
            messages.push(own.to_string());
            messages.extend(own.causes());
            break;
        }
        if !cause.is::<reqsign_core::Error>() && !cause.is::<std::io::Error>() {
            break;
        }
        let message = redact_diagnostic(&cause.to_string());
        if message.starts_with("failed to parse") || message.starts_with("invalid") {
            messages.extend(message.split(':').next().map(str::to_owned));
            break;
        }
        messages.push(message);
    }
    messages.join(": ")
}
