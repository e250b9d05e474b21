//! `leasehold migrate`: creates the tables of a SQL store.

use std::ffi::{OsStr, OsString};

use clap::Args;
use leasehold::StoreUrl;
use leasehold::internal::SqlUrl;

use crate::exit::{Exit, Failure, code};
use crate::output;

/// Creates the tables in a PostgreSQL, MySQL or MariaDB database
///
/// Run it with a user that may create tables, if the application's user may not. Existing tables are
/// left unchanged.
#[derive(Debug, Args)]
pub(crate) struct MigrateArgs {
    /// The store's URL, as an alternative to --store
    url: Option<OsString>,
    /// Prints the SQL instead of running it, without connecting
    #[arg(long)]
    print: bool,
}

pub(crate) fn execute(args: &MigrateArgs, store: Option<&OsStr>) -> Result<Exit, Failure> {
    let client = crate::store::client(crate::store::select(args.url.as_deref(), store)?)?;
    let Some(url) = client.url().and_then(StoreUrl::downcast::<SqlUrl>) else {
        let message = "only postgres:// and mysql:// stores need tables: give the URL of one";
        return Err(Failure::new(code::USAGE, message));
    };
    if args.print {
        output::write_stdout(url.create_tables_sql().as_bytes())?;
    } else {
        leasehold::block_on(url.create_tables())?;
        output::write_stdout(format!("the tables exist in {url}\n").as_bytes())?;
    }
    Ok(Exit::Code(0))
}
