//! The API servers of the Kubernetes deployment.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::Command;

use leasehold_testkit::server::{bin_dir, write_certificates};

use crate::network::Host;

/// It resolves to all API servers, as the endpoint of a managed cluster does.
const HOST_NAME: &str = "api";

pub(crate) fn prepare(dir: &Path, servers: &[Host]) {
    let names = servers.iter().map(|host| host.address().to_string());
    write_certificates(dir, &Vec::from_iter(names.chain([HOST_NAME.to_owned()])));
    fs::write(dir.join("users.csv"), "admin,admin,1,system:masters").expect("/run is writable");
    fs::write(dir.join("token"), "admin").expect("/run is writable");
    let mut hosts = fs::File::options().append(true).open("/run/hosts").expect("it is our file");
    for host in servers {
        writeln!(hosts, "{} {HOST_NAME}", host.address()).expect("/run is writable");
    }
}

pub(crate) fn url(dir: &Path) -> String {
    url_at(dir, HOST_NAME)
}

fn url_at(dir: &Path, host: &str) -> String {
    let dir = dir.display();
    format!(
        "kubernetes://default?endpoint=https://{host}:6443&ca={dir}/ca.crt&token_file={dir}/token"
    )
}

pub(crate) fn api_server(dir: &Path, host: Host) -> Command {
    let bin = bin_dir("kubernetes").expect("the server is installed");
    let mut command = host.command(bin.join("kube-apiserver"));
    command.current_dir(dir).args(leasehold_testkit::server::API_SERVER_OPTIONS);
    command.arg(format!("--etcd-servers=http://{}:2379", host.address()));
    command.arg(format!("--advertise-address={}", host.address()));
    command
}

/// Returns whether the server grants a lock.
pub(crate) fn is_ready(dir: &Path, host: Host) -> bool {
    let client =
        leasehold::connect(&url_at(dir, &host.address().to_string())).expect("a valid URL");
    let Ok(Ok(lease)) = leasehold::block_on(client.lock("probe").try_acquire()) else {
        return false;
    };
    leasehold::block_on(lease.release());
    true
}
