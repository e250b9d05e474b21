//! The fuzz target for the manager's configuration.

use leasehold::manager::Config;
use leasehold::{ErrorKind, LockOptions, RetryPolicy};
use leasehold_engine::fuzz::canary;

/// No error shows the password of a URL, whichever setting has the URL as its value.
///
/// The input is JSON if it starts with `{`, and otherwise TOML. The value `"$"` stands for the URL.
pub(super) fn parse(input: &str) -> bool {
    let canary = canary(input);
    let url = format!("\"redis://user:{canary}@host\"");
    let config = if input.starts_with('{') {
        Config::from_json(&input.replace(": \"$\"", &format!(": {url}")))
    } else if input.contains("'''") || input.contains("\"\"\"") {
        // In a multi-line string, the URL would be only a part of a value.
        Config::from_toml(input)
    } else {
        Config::from_toml(&input.replace("= \"$\"\n", &format!("= {url}\n")))
    };
    let stores = config.and_then(|config| {
        config.validate(&LockOptions::default())?;
        config.retry.policy(&RetryPolicy::default()).validate()?;
        Ok(config.stores)
    });
    let output = format!("{stores:?}");
    assert!(!output.contains(&canary), "{output}");
    stores
        .inspect_err(|error| assert_eq!(error.kind(), ErrorKind::InvalidInput, "{output}"))
        .is_ok()
}
