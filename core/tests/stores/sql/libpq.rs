//! libpq's environment variables and default files, in a process of its own.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use leasehold_testkit::cases;
use leasehold_testkit::server::SqlServer;
use leasehold_testkit::{binary, tempdir};

use super::Case;
use super::connecting::{create_user, migrate, url};

pub(super) const CASES: &[Case] =
    cases![password_comes_from_libpq_sources, tls_settings_come_from_libpq_sources];

/// Acquires an unused lock, and checks that the process prints `expected` and no password.
#[track_caller]
fn assert_prints(url: &str, home: &Path, variables: &[(&str, &str)], expected: &str) {
    let name = format!("{:?}", std::time::Instant::now());
    let mut command = Command::new(binary("leasehold-testkit", "holder"));
    command.args([url, &name, "10000"]).stdin(Stdio::null());
    command.env_clear().env("HOME", home).envs(variables.iter().copied());
    let stdout = command.output().expect("the process starts").stdout;
    let printed = String::from_utf8_lossy(&stdout);
    assert!(printed.contains(expected) && !printed.contains("canary"), "{printed}");
}

fn password_comes_from_libpq_sources(server: &SqlServer) {
    create_user(server, "ambient");
    migrate(server, "ambient_", "ambient");
    let url = url(server, "ambient", "table_prefix=ambient_");
    let dir = tempdir("libpq").expect("a directory");
    let home = dir.path();
    assert_prints(&url, home, &[], "requires a password");
    assert_prints(&url, home, &[("PGPASSWORD", "canary")], "granted");

    let file = home.join(".pgpass");
    let lines = format!("*:1:*:*:wrong\n127.0.0.1:{}:leasehold:ambient:canary\n", server.port());
    std::fs::write(&file, lines).expect("a file");
    std::fs::set_permissions(&file, Permissions::from_mode(0o644)).expect("a mode");
    assert_prints(&url, home, &[], "mode 0600");
    std::fs::set_permissions(&file, Permissions::from_mode(0o600)).expect("a mode");
    assert_prints(&url, home, &[], "granted");
    let named = [("PGPASSFILE", file.to_str().expect("UTF-8"))];
    assert_prints(&url, &home.join("absent"), &named, "granted");
}

/// The server's certificate is for `localhost`.
fn tls_settings_come_from_libpq_sources(server: &SqlServer) {
    let by_address = url(server, "leasehold", "table_prefix=ambient_tls_");
    let by_name = by_address.replace("127.0.0.1", "localhost");
    let dir = tempdir("libpq").expect("a directory");
    let home = dir.path();
    let ca = server.dir().join("ca.crt");
    let verify = [("PGSSLMODE", "verify-full"), ("PGSSLROOTCERT", ca.to_str().expect("UTF-8"))];
    assert_prints(&by_address, home, &verify, "TLS handshake");
    assert_prints(&by_name, home, &verify, "granted");

    std::fs::create_dir(home.join(".postgresql")).expect("a directory");
    std::fs::copy(&ca, home.join(".postgresql/root.crt")).expect("a copy");
    assert_prints(&by_name, home, &verify[..1], "granted");
}
