//! Checks the demo's results, using only observations made outside the library.

use std::time::Duration;

use leasehold_testkit_base::oracle::CheckResult;

use crate::contender::Event;
use crate::scenario::{Observed, TTL};

/// Time allowed beyond the ttl for the lock-delay, for detecting the expiry, and for a busy machine.
const EXPIRY_MARGIN: Duration = Duration::from_secs(2);

/// The result of one check.
pub(crate) struct Check {
    passed: bool,
    text: String,
}

impl Check {
    fn new(passed: bool, text: String) -> Self {
        Self { passed, text }
    }
}

/// Runs all checks. `verdict` is the oracle's analysis of the logged critical sections.
pub(crate) fn check(observed: &Observed, verdict: &CheckResult) -> Vec<Check> {
    let mut checks = vec![
        overlaps(observed, verdict),
        // Neither the killed holder nor the paused holder may have written.
        Check::new(
            verdict.counter == verdict.ended && verdict.killed == 2,
            format!(
                "{} increments of a counter that only the lock protects; its value is {}",
                verdict.ended, verdict.counter
            ),
        ),
        Check::new(
            verdict.token_regressions.is_empty() && !verdict.sections.is_empty(),
            format!(
                "{} fencing tokens, {} out of order",
                verdict.sections.len(),
                verdict.token_regressions.len()
            ),
        ),
        Check::new(
            observed.after_kill <= TTL + EXPIRY_MARGIN,
            format!(
                "the lock was granted again {:.2} s after the kill",
                observed.after_kill.as_secs_f64()
            ),
        ),
        paused_holder_detected_loss(observed, verdict),
    ];
    checks.extend(observed.failed.iter().map(|failure| Check::new(false, failure.clone())));
    checks
}

fn overlaps(observed: &Observed, verdict: &CheckResult) -> Check {
    let languages: Vec<String> =
        observed.held.iter().map(|(language, held)| format!("{language} {held}")).collect();
    let all_languages_held = observed.held.iter().all(|(_, held)| *held > 0);
    let total: usize = observed.held.iter().map(|(_, held)| *held as usize).sum();
    Check::new(
        verdict.overlaps.is_empty() && all_languages_held && verdict.sections.len() == total,
        format!("{} overlaps in {total} leases ({})", verdict.overlaps.len(), languages.join(", ")),
    )
}

fn paused_holder_detected_loss(observed: &Observed, verdict: &CheckResult) -> Check {
    let Some((token, Event::LeaseLost(lost_token, reason))) = &observed.paused else {
        return Check::new(
            false,
            format!("the paused holder did not detect its loss: {:?}", observed.paused),
        );
    };
    let wrote =
        verdict.sections.iter().any(|section| section.token == *token && section.end.is_some());
    Check::new(
        token == lost_token && !wrote && observed.paused_for > TTL,
        format!(
            "after a pause of {:.2} s, the holder detected its loss ({reason}) and did not write; \
             the lock was granted again after {:.2} s",
            observed.paused_for.as_secs_f64(),
            observed.after_pause.as_secs_f64(),
        ),
    )
}

/// Prints the results, and returns whether all checks passed.
pub(crate) fn report(checks: &[Check]) -> bool {
    println!();
    for check in checks {
        println!("  {}  {}", if check.passed { "ok    " } else { "FAILED" }, check.text);
    }
    let failed = checks.iter().filter(|check| !check.passed).count();
    println!("\nsuite: {} tests, 0 ignored, {failed} failed", checks.len());
    failed == 0
}
