//! AWS's standard credential chain.
//!
//! `reqsign`'s own chain moves on when a source fails. A pod whose role is briefly unavailable would then
//! become its node, perhaps in another account, and the cause would be hidden. Here the first source that
//! is configured decides.

use leasehold_engine::raw::Env;
use leasehold_engine::{Error, ErrorKind, Result};
use leasehold_http::Loaded;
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
    ensure_profile_is_meant_to_be_empty(context)?;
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
        Err(cause) => Err(missing.with_source(cause)),
    }
}

/// `reqsign` treats a profile that it cannot read like one without credentials. A profile that is only in the
/// configuration may well have nothing but a region.
fn ensure_profile_is_meant_to_be_empty(context: &Context) -> Result<()> {
    let selected = context.env_var("AWS_PROFILE");
    let profile = selected.as_deref().unwrap_or("default");
    let has_section = |variable: &str, file: &str| {
        let default = || context.home_dir().unwrap_or_default().join(".aws").join(file);
        let path = context.env_var(variable).map_or_else(default, Into::into);
        let text = String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned();
        [format!("[{profile}"), format!("[profile {profile}")]
            .iter()
            .any(|start| text.lines().any(|line| line.trim().trim_end_matches(']') == start))
    };
    let is_unknown = selected.is_some() && !has_section("AWS_CONFIG_FILE", "config");
    if has_section("AWS_SHARED_CREDENTIALS_FILE", "credentials") || is_unknown {
        return Err(no_credentials_in(profile));
    }
    Ok(())
}

/// A profile in the URL overrides all variables.
async fn of_profile(context: &Context, profile: &str) -> Result<Credential> {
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
        Error::new(kind, format!("cannot get the AWS credentials of {source}")).with_source(cause)
    })
}
