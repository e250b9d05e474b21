//! Writes the library's events to stderr, without colours.

use tracing::Level;

/// Installs the log subscriber. Without `-v`, it writes only warnings.
pub(crate) fn init(verbose: u8) {
    let level = match verbose {
        0 => Level::WARN,
        1 => Level::INFO,
        2 => Level::DEBUG,
        _ => Level::TRACE,
    };
    tracing_subscriber::fmt()
        .with_max_level(level)
        .with_ansi(false)
        .with_writer(std::io::stderr)
        // Internal errors also go to stderr. If stderr is not writable, reporting them panics and
        // stops lease renewal.
        .log_internal_errors(false)
        .init();
}
