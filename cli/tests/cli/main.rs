//! End-to-end tests of the command, with real processes and a real database file.

mod completions_and_man;
mod elect;
mod input;
mod inspect;
mod lock_modes;
mod loss;
mod min_hold;
mod on_unavailable;
mod request_release;
mod run;
mod signals;
mod support;
#[cfg(target_os = "linux")]
mod terminal;
