//! The files that a store's URL names.

use std::fs::File;
use std::net::TcpListener;
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;

use leasehold::{ErrorKind, block_on};
use leasehold_testkit::suite::{self, Case, Test};
use leasehold_testkit::{cases, tempdir};

use crate::support::{TIMEOUT, connect};

const CASES: &[Case<fn()>] = cases![hanging_file_stops_no_timer];
const URLS: &[&str] = &[
    "redis://HOST?password_file=FILE",
    "rediss://HOST?ca=FILE",
    #[cfg(feature = "postgres")]
    "postgres://user@HOST/locks?password_file=FILE",
    #[cfg(feature = "mysql")]
    "mysql://user@HOST/locks?password_file=FILE",
    #[cfg(feature = "etcd")]
    "etcd://HOST?ca=FILE",
    #[cfg(feature = "zookeeper")]
    "zookeeper://user@HOST/locks?password_file=FILE",
    #[cfg(feature = "kubernetes")]
    "kubernetes://default?context=test&kubeconfig=FILE",
    #[cfg(feature = "s3")]
    "s3://key:secret@locks?endpoint=https://HOST&ca=FILE",
];

pub(crate) fn tests() -> Vec<Test> {
    suite::standalone("files", CASES)
}

/// A named pipe without data stands for a mount that hangs.
fn hanging_file_stops_no_timer() {
    let silent_server = TcpListener::bind("127.0.0.1:0").expect("a port");
    let host = silent_server.local_addr().expect("an address").to_string();
    for url in URLS {
        let directory = tempdir("hanging-file").expect("a directory");
        let path = directory.path().join("pipe");
        assert!(Command::new("mkfifo").arg(&path).status().expect("mkfifo").success());
        let _writer = File::options().read(true).write(true).open(&path).expect("a pipe");
        let client = connect(&url.replace("HOST", &host).replace("FILE", &path.to_string_lossy()));

        let (sender, result) = mpsc::channel();
        std::thread::spawn(move || {
            let _ =
                sender.send(block_on(client.lock("a").wait(Duration::from_secs(1)).into_future()));
        });
        let result = result.recv_timeout(TIMEOUT).unwrap_or_else(|_| panic!("{url} hangs"));
        let error = result.expect_err("no server");
        // On a slow machine, the wait can expire before the silence counts as an outage.
        let has_expired = matches!(error.kind(), ErrorKind::StoreUnavailable | ErrorKind::Timeout);
        assert!(has_expired, "{url}: {error}");
    }
}
