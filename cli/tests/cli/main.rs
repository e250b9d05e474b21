//! The command as users run it: real processes on a real database file.

mod elect;
mod input;
mod kinds;
mod loss;
mod min_hold;
mod pages;
mod request_release;
mod run;
mod signals;
mod support;
#[cfg(target_os = "linux")]
mod terminal;
mod views;
