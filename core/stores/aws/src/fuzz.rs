//! The fuzz targets for the responses of S3 and DynamoDB, and for profiles.

use leasehold_engine::block_on;
use leasehold_engine::fuzz::canary;
use leasehold_engine::raw::default_env;
use leasehold_http::{Response, parse_json};
use reqsign_core::{CommandExecute, CommandOutput, Context, FileRead, Result, StaticEnv};

use crate::DynamoDbUrl;
use crate::context::Ring;
use crate::credentials::{lines_of_profile, of_profile};
use crate::dynamodb::backend::DynamoDbBackend;
use crate::error::Failure;
use crate::s3::bucket::Listing;

/// No error has a control character.
///
/// The input is a status, a space, and a listing of S3, a page of DynamoDB's items or an error.
pub fn response(input: &str) -> bool {
    let Some(response) = Response::from_fuzz_input(input) else { return false };
    if !response.status.is_success() {
        let error = Failure::of(&response).into_error("action", None);
        assert!(!error.message().contains(char::is_control), "{error}");
        return true;
    }
    let url = DynamoDbUrl::parse("dynamodb://locks?region=r").expect("a valid URL");
    let table =
        DynamoDbBackend::new(&url, &default_env().expect("threads start")).expect("a table");
    let page = table.parse_page(&parse_json(&response.body));
    page.is_ok_and(|page| !page.records.is_empty()) || Listing::parse(&response.body).is_some()
}

/// No error quotes a secret key, or any part of the output of a `credential_process`.
///
/// The input is a configuration, `|`, and that output, in which `$` stands for a secret.
pub fn profile(input: &str) -> bool {
    let secret = canary(input);
    let Some((config, output)) = input.split_once('|') else { return false };
    let config = format!("{config}\n[profile keys]\naws_secret_access_key = {secret}\n");
    drop(lines_of_profile(&config, "app"));
    let context = Context::new()
        .with_env(StaticEnv { home_dir: Some("/home".into()), envs: Default::default() })
        .with_file_read(Playback(config))
        .with_command_execute(Playback(output.replace('$', &secret)))
        .with_crypto(Ring);
    let error = block_on(of_profile(&context, "app")).err();
    assert!(!format!("{error:?}").contains(&secret), "{error:?}");
    error.is_none()
}

/// The content of every file, or the output of every program.
#[derive(Debug)]
struct Playback(String);

impl FileRead for Playback {
    async fn file_read(&self, _path: &str) -> Result<Vec<u8>> {
        Ok(self.0.clone().into())
    }
}

impl CommandExecute for Playback {
    async fn command_execute(&self, _program: &str, _args: &[&str]) -> Result<CommandOutput> {
        Ok(CommandOutput { status: 0, stdout: self.0.clone().into(), stderr: Vec::new() })
    }
}
