//! Logging for `-v`: writes the library's events to stderr, without colours.

use tracing::Level;

/// Installs the log subscriber, unless `verbose` is 0.
pub(crate) fn init(verbose: u8) {
    let level = match verbose {
        0 => return,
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
