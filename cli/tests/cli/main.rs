//! End-to-end tests of the `leasehold` command, with real processes and a real SQLite file.

mod completions_and_man;
mod cron;
mod doctor;
mod elect;
mod input;
mod inspect;
mod lock_modes;
mod loss;
mod manager_config;
#[cfg(feature = "sql")]
mod migrate;
mod min_hold;
mod on_unavailable;
mod recipes;
mod request_release;
mod run;
#[cfg(feature = "serve")]
mod serve;
mod signals;
mod support;
#[cfg(target_os = "linux")]
mod terminal;
