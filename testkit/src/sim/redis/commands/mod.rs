//! Command implementations, grouped by data type.

mod hashes;
mod keys;
mod lists;
mod ranges;
mod sorted;
mod strings;

use super::engine::Command;

/// The command table of each group.
pub(super) static GROUPS: [&[Command]; 5] =
    [strings::COMMANDS, hashes::COMMANDS, sorted::COMMANDS, keys::COMMANDS, lists::COMMANDS];
