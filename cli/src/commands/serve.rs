//! `leasehold serve`: the web dashboard, the JSON API, metrics and automatic operations.

use std::ffi::OsStr;
use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;

use crate::exit::{Exit, Failure};
use crate::monitor::{Monitor, MonitorArgs};
use crate::serve::{self, Access, App, Prometheus};
use crate::value_parsers;

/// Serves a web dashboard, a JSON API and Prometheus metrics, and runs automatic operations
///
/// By default, it is read-only and accepts connections only from this host. The policies for
/// automatic operations are in the [operations] section of --config.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Environment:
  LEASEHOLD_READ_TOKEN      if set, the API and /metrics require it as a bearer token; it must be
                            set to listen on an address other than loopback
  LEASEHOLD_WRITE_TOKEN     if set, its bearer may request and force releases, and read
  LEASEHOLD_PROMETHEUS_URL  the default of --prometheus; use it if the URL contains a password

A token needs at least 16 characters. To generate one: openssl rand -hex 16")]
pub(crate) struct ServeArgs {
    /// The IP address and port; port 0 selects a free one
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:9470")]
    listen: SocketAddr,
    /// Accepts requests for this host name, besides localhost and IP addresses; can be repeated
    #[arg(long, value_name = "NAME", value_parser = value_parsers::text())]
    allow_host: Vec<String>,
    /// Reports metrics for the locks with this prefix, as for the prefixes in --config; can be
    /// repeated
    #[arg(long, value_name = "PREFIX", value_parser = value_parsers::text())]
    group: Vec<String>,
    /// The Prometheus server from which the dashboard reads the history of alerts
    #[arg(long, value_name = "URL", value_parser = value_parsers::text())]
    prometheus: Option<String>,
    /// The audit log, which write actions and policies require. Default: $LEASEHOLD_AUDIT
    #[arg(long, value_name = "FILE")]
    audit: Option<PathBuf>,
    #[command(flatten)]
    monitor: MonitorArgs,
}

pub(crate) fn execute(args: ServeArgs, store: Option<&OsStr>) -> Result<Exit, Failure> {
    let access = Access::from_env(args.listen, args.allow_host)?;
    let prometheus = args.prometheus.or_else(|| std::env::var("LEASEHOLD_PROMETHEUS_URL").ok());
    let prometheus = prometheus.filter(|url| !url.is_empty());
    let prometheus = prometheus.as_deref().map(Prometheus::new).transpose()?;
    let audit = crate::store::audit_path(args.audit);
    let monitor = Monitor::new(&args.monitor, store, audit.as_deref(), String::new())?;
    let app = App::new(monitor, access, args.group, audit, prometheus)?;
    // The workers serve requests, and this thread scans, so a slow scan does not delay a response.
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.map_err(|cause| Failure::system("failed to start the server", cause))?;
    runtime.block_on(serve::run(args.listen, app))
}
