//! Reports a test as ignored if a peer that it needs is unavailable.

use libtest_mimic::{Completion, Failed};

use super::Library;
use super::locate::locate;
use crate::suite::required;

/// Runs `body` if all `libraries` are available.
///
/// # Errors
/// If `body` fails, or if a library is unavailable and `REQUIRE` lists `peers`.
pub fn on_peers(
    libraries: &[&'static Library],
    body: impl FnOnce() -> Result<Completion, Failed>,
) -> Result<Completion, Failed> {
    for library in libraries {
        match locate(library.language) {
            Ok(_) => {}
            Err(reason) if required("peers") => {
                let name = library.name;
                let message = format!("REQUIRE lists peers, but {name} is unavailable: {reason}");
                return Err(message.into());
            }
            Err(reason) => return Ok(Completion::ignored_with(reason)),
        }
    }
    body()
}
