//! `leasehold sagas`: lists the sagas.

use std::ffi::OsStr;
use std::time::SystemTime;

use clap::Args;
use leasehold::recipes::SagaInfo;
use serde_json::{Value, json};

use crate::columns::{self, Column};
use crate::exit::{Exit, Failure};
use crate::output::{self, quote};
use crate::table::{format_relative, or_dash};
use crate::{json, value_parsers};

/// Lists the sagas that are in progress, failed or abandoned
///
/// A failed saga waits for the application to call `retry`. An abandoned one is unfinished, but no
/// process is running it, so it waits for `recover`. Inputs and results are never shown.
#[derive(Debug, Args)]
#[command(after_long_help = AFTER_HELP)]
pub(crate) struct SagasArgs {
    /// Lists only sagas for which NAME/ID starts with this prefix
    #[arg(value_parser = value_parsers::text(), default_value = "", hide_default_value = true)]
    prefix: String,
    /// Also lists the completed and compensated sagas that are still kept
    #[arg(long)]
    all: bool,
    /// Prints one JSON document
    #[arg(long)]
    json: bool,
}

const AFTER_HELP: &str = "\
JSON output:
  {\"sagas\": [ … ]}, sorted by NAME/ID.
  name, id
  state            running, compensating, completed, compensated or failed
  abandoned        whether it is running or compensating, but has no process
  needs_attention  whether it is failed or abandoned
  started_at       RFC 3339, by the clock of the host that started it
  step             the step that is due, or whose compensation failed, or null
  attempts         the number of attempts of that step
  last_error       the error of its last failed attempt, or null
  failed_step      the step whose action failed and caused the compensation, or null
  cause            the error of that action, or null";

const COLUMNS: [Column; 7] = [
    Column::text("NAME"),
    Column::text("ID"),
    Column::fixed("STATE"),
    Column::fixed("STARTED"),
    Column::text("STEP"),
    Column::text("ERROR").optional(),
    Column::fixed("ATTEMPTS").optional(),
];

pub(crate) fn execute(args: &SagasArgs, store: Option<&OsStr>) -> Result<Exit, Failure> {
    let client = crate::store::client(store)?;
    let mut sagas = leasehold::block_on(client.list_sagas(&args.prefix))?;
    sagas.retain(|saga| args.all || !saga.is_settled());
    if args.json {
        json::print(&json!({ "sagas": sagas.iter().map(json::saga).collect::<Value>() }))?;
    } else if sagas.is_empty() {
        let state = if args.all { "were found" } else { "are in progress, failed or abandoned" };
        super::ls::print_none(&client, &format!("no sagas {state}"));
    } else {
        let now = super::show::now()?;
        let rows = sagas.iter().map(|saga| row(saga, now));
        output::write_stdout(columns::format(COLUMNS, rows, columns::terminal_width()).as_bytes())?;
    }
    Ok(Exit::Code(0))
}

fn row(saga: &SagaInfo, now: SystemTime) -> [String; 7] {
    let status = &saga.status;
    let state = if saga.is_abandoned { "abandoned" } else { status.state.code() };
    [
        quote(&saga.name),
        quote(&status.id),
        state.to_owned(),
        format_relative(saga.started_at, now),
        or_dash(status.step.as_deref().map(quote)),
        or_dash(status.last_error.as_deref().or(status.cause.as_deref()).map(quote)),
        status.attempts.to_string(),
    ]
}
