//! Checks that all clients read the same times from ShedLock's table.

use leasehold_engine::{Finding, Result, Severity};

use crate::columns::{number, unexpected_row};
use crate::driver::{Connection, Row};
use crate::statements::Statements;

const SECONDS_PER_MONTH: u64 = 30 * 24 * 3600;

/// Checks the type of `lock_until`, and on MySQL the time zone by which the server converts it.
pub(crate) async fn check_time_columns(
    connection: &mut dyn Connection,
    sql: &Statements,
    table: &str,
) -> Result<Option<Finding>> {
    let columns = query(connection, &column_sql(sql, table)).await?;
    let Some(column) = columns.first() else { return Ok(None) };
    let [Some(data_type), digits] = &column[..] else { return Err(unexpected_row()) };
    let (code, problem) = match data_type.as_str() {
        "timestamp with time zone" => (
            "TIME_ZONE",
            "has a time zone, so sessions in different zones do not exclude each other",
        ),
        "timestamp" if query(connection, &offsets_sql()).await?.len() > 1 => (
            "TIME_ZONE",
            "is converted by a time zone with daylight saving, so locking fails for an hour when the \
             clocks go forward",
        ),
        _ if number(digits) < Some(3) => {
            ("TIME_PRECISION", "does not store milliseconds, so a lease can end early")
        }
        _ => return Ok(None),
    };
    let change = |column| {
        if sql.postgres {
            format!("ALTER {column} TYPE TIMESTAMP(3)")
        } else {
            format!("MODIFY {column} DATETIME(3) NOT NULL")
        }
    };
    let message = format!("the column lock_until of {table} {problem}");
    let changes = ["lock_until", "locked_at"].map(change).join(", ");
    let fix = format!("while no lock is held, run ALTER TABLE {table} {changes}");
    Ok(Some(Finding::new(Severity::Warning, code, message, fix)))
}

async fn query(connection: &mut dyn Connection, sql: &str) -> Result<Vec<Row>> {
    connection.run(sql).await.map_err(|failed| failed.error)
}

fn column_sql(sql: &Statements, table: &str) -> String {
    let is_table = if sql.postgres {
        format!(
            "format('%I.%I', table_schema, table_name) IN (SELECT format('%I.%I', nspname, relname) \
         FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = to_regclass({}))",
            sql.literals().of(table.to_owned())
        )
    } else {
        format!("table_schema = DATABASE() AND table_name = '{table}'")
    };
    format!(
        "SELECT data_type, datetime_precision FROM information_schema.columns \
         WHERE column_name = 'lock_until' AND {is_table}"
    )
}

/// Returns each offset from UTC that MySQL's session has in the coming year.
fn offsets_sql() -> String {
    let offset = |month| {
        let time = format!("(UNIX_TIMESTAMP() + {})", month * SECONDS_PER_MONTH);
        format!("SELECT TIMESTAMPDIFF(SECOND, '1970-01-01', FROM_UNIXTIME({time})) - {time}")
    };
    (0..12).map(offset).collect::<Vec<_>>().join(" UNION ")
}
