//! One file per subcommand.

pub(crate) mod advise;
pub(crate) mod completions;
pub(crate) mod cron;
pub(crate) mod doctor;
pub(crate) mod elect;
pub(crate) mod force_release;
pub(crate) mod jobs;
pub(crate) mod ls;
pub(crate) mod man;
#[cfg(feature = "sql")]
pub(crate) mod migrate;
pub(crate) mod request_release;
pub(crate) mod reshard;
pub(crate) mod run;
pub(crate) mod sagas;
#[cfg(feature = "serve")]
pub(crate) mod serve;
pub(crate) mod show;
#[cfg(feature = "top")]
pub(crate) mod top;
