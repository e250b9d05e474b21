//! `leasehold doctor`: checks a store for settings that break locks.

use std::ffi::{OsStr, OsString};

use clap::Args;
use leasehold::{Finding, Severity};

use crate::exit::{Exit, Failure};
use crate::{json, output};

/// Checks a store for settings that break locks
///
/// The checks cover eviction, persistence, replication, connection poolers, clock skew, server
/// versions, the schema and permissions. They write no data and create no tables.
#[derive(Debug, Args)]
#[command(after_long_help = "\
JSON output:
  {\"store\": URL, \"ok\": BOOL, \"findings\": [ … ]}, the most severe finding first. Each has a
  \"severity\" (error, warning or info), a stable \"code\", a \"message\" and a \"fix\".

Exit status:
  0   there is no error, and with --strict no warning
  1   otherwise, which includes a store that cannot be reached
  64  invalid usage or URL")]
pub(crate) struct DoctorArgs {
    /// The store's URL, as an alternative to --store
    url: Option<OsString>,
    /// Prints one JSON document
    #[arg(long)]
    json: bool,
    /// Also exits with 1 if there is a warning
    #[arg(long)]
    strict: bool,
}

pub(crate) fn execute(args: &DoctorArgs, store: Option<&OsStr>) -> Result<Exit, Failure> {
    let client = crate::store::client(crate::store::select(args.url.as_deref(), store)?)?;
    let findings = leasehold::block_on(client.diagnose())?;
    let url = client.url().map(ToString::to_string).unwrap_or_default();
    let ok = passes(&findings, args.strict);
    if args.json {
        json::print(&json::Diagnosis::new(&url, ok, &findings))?;
    } else {
        output::write_stdout(format_report(&url, &findings).as_bytes())?;
    }
    Ok(Exit::Code(u8::from(!ok)))
}

fn passes(findings: &[Finding], strict: bool) -> bool {
    let failing = if strict { Severity::Warning } else { Severity::Error };
    findings.iter().all(|finding| finding.severity < failing)
}

fn format_report(url: &str, findings: &[Finding]) -> String {
    let mut lines = Vec::new();
    for Finding { severity, code, message, fix, .. } in findings {
        lines.push(format!("{} {code}: {message}", severity.name()));
        lines.push(format!("  fix: {fix}"));
    }
    let [errors, warnings] = [Severity::Error, Severity::Warning].map(|severity| {
        let count = findings.iter().filter(|finding| finding.severity == severity).count();
        format!("{count} {}{}", severity.name(), if count == 1 { "" } else { "s" })
    });
    lines.push(format!("{url}: {errors}, {warnings}"));
    lines.iter().map(|line| output::escape(line) + "\n").collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_fails_only_if_strict() {
        let findings = [Finding::new(Severity::Warning, "NOT_DURABLE", "found", "fix")];
        assert!(passes(&findings, false) && !passes(&findings, true));
    }

    #[test]
    fn text_from_the_server_is_escaped() {
        let findings = [Finding::new(Severity::Warning, "X", "a\u{1b}[2J", "b")];
        let expected = "warning X: a\\u{1b}[2J\n  fix: b\nurl: 0 errors, 1 warning\n";
        assert_eq!(format_report("url", &findings), expected);
    }
}
