//! Servers with the API of S3 or DynamoDB. Each has a bucket or table `locks`.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::daemon::{Daemon, poll_until};
use super::ports::free_port;
use super::{http_request, locate};

/// A server product.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AwsKind {
    /// An S3 server that ignores the condition of a deletion, and of a write to a missing object.
    Minio,
    /// An S3 server that enforces all conditions.
    SeaweedFs,
    /// An imitation of DynamoDB. It accepts any signature.
    Dynalite,
}

impl AwsKind {
    /// Returns the name used by `REQUIRE` and `scripts/servers`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Minio => "minio",
            Self::SeaweedFs => "seaweedfs",
            Self::Dynalite => "dynalite",
        }
    }
}

/// A server on a loopback port. It is killed when dropped.
#[derive(Debug)]
pub struct AwsServer {
    process: Mutex<Option<Daemon>>,
    kind: AwsKind,
    address: SocketAddr,
    bin_dir: PathBuf,
    dir: TempDir,
}

impl AwsServer {
    /// The id of the access key.
    pub const KEY_ID: &str = "test";
    /// Its secret.
    pub const SECRET: &str = "testtest";

    /// Starts the server, and creates the bucket or table.
    ///
    /// # Errors
    /// If it is not available on this machine.
    ///
    /// # Panics
    /// If it does not start.
    pub fn start(kind: AwsKind) -> Result<Self, String> {
        let bin_dir = locate::bin_dir(kind.name())?;
        let dir = crate::tempdir_in_memory(kind.name()).map_err(|error| error.to_string())?;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
        let server = Self { process: Mutex::default(), kind, address, bin_dir, dir };
        server.restart();
        Ok(server)
    }

    /// Kills the server if it runs, and starts it.
    ///
    /// # Panics
    /// If it does not start.
    pub fn restart(&self) {
        let mut process = self.process.lock().unwrap_or_else(PoisonError::into_inner);
        *process = None;
        *process = Some(match self.kind {
            AwsKind::Minio => self.start_minio(),
            AwsKind::SeaweedFs => self.start_seaweedfs(),
            AwsKind::Dynalite => self.start_dynalite(),
        });
    }

    fn start_minio(&self) -> Daemon {
        std::fs::create_dir_all(self.dir.path().join("data/locks")).expect("create the bucket");
        let mut command = self.command("minio");
        command.args(["server", "data", "--certs-dir", "certs", "--address"]);
        command.arg(self.address.to_string());
        command.envs([("MINIO_ROOT_USER", Self::KEY_ID), ("MINIO_ROOT_PASSWORD", Self::SECRET)]);
        command.envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off"), ("MINIO_CI_CD", "on")]);
        let daemon = Daemon::start(command).expect("start minio");
        daemon.wait_for("API: ").expect("minio starts");
        poll_until("minio is ready", || succeeds(self.address, "GET", "/minio/health/cluster"));
        daemon
    }

    fn start_seaweedfs(&self) -> Daemon {
        let filer = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
        let mut command = self.command("weed");
        command.args(["server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3"]);
        command.args(["-master.peers=none", "-master.volumeSizeLimitMB=16", "-volume.max=50"]);
        command.args(["-s3.port.iceberg=0", "-master.telemetry=false"]);
        let ports = [free_port(), free_port(), filer.port(), self.address.port()];
        for (part, port) in ["master", "volume", "filer", "s3"].into_iter().zip(ports) {
            command.arg(format!("-{part}.port={port}"));
            command.arg(format!("-{part}.port.grpc={}", free_port()));
        }
        command
            .envs([("AWS_ACCESS_KEY_ID", Self::KEY_ID), ("AWS_SECRET_ACCESS_KEY", Self::SECRET)]);
        let daemon = Daemon::start(command).expect("start weed");
        daemon.wait_for("Start Seaweed S3 API Server").expect("weed starts");
        poll_until("the bucket exists", || succeeds(filer, "POST", "/buckets/locks/"));
        poll_until("weed is ready", || succeeds(self.address, "GET", "/healthz"));
        daemon
    }

    fn start_dynalite(&self) -> Daemon {
        let mut command = self.command("dynalite");
        command.args(["--host", "127.0.0.1", "--createTableMs", "0", "--port"]);
        command.arg(self.address.port().to_string());
        let daemon = Daemon::start(command).expect("start dynalite");
        daemon.wait_for("listening").expect("dynalite starts");
        self.create_table("locks", "id");
        daemon
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.bin_dir.join(program));
        command.current_dir(self.dir.path());
        command
    }

    /// Creates a table on dynalite, whose only key is the string `key`.
    pub fn create_table(&self, name: &str, key: &str) {
        let table = json!({
            "TableName": name,
            "AttributeDefinitions": [{"AttributeName": key, "AttributeType": "S"}],
            "KeySchema": [{"AttributeName": key, "KeyType": "HASH"}],
            "BillingMode": "PAY_PER_REQUEST",
        });
        self.call("CreateTable", &table);
        let describe = || self.call("DescribeTable", &json!({"TableName": name}));
        poll_until("the table is active", || describe()["Table"]["TableStatus"] == "ACTIVE");
    }

    /// Calls an action of dynalite, and returns its result.
    ///
    /// # Panics
    /// If it fails.
    pub fn call(&self, action: &str, request: &Value) -> Value {
        let headers = [
            ("content-type", "application/x-amz-json-1.0"),
            ("x-amz-target", &format!("DynamoDB_20120810.{action}")),
            ("x-amz-date", "20260101T000000Z"),
            ("authorization", "AWS4-HMAC-SHA256 Credential=a, SignedHeaders=b, Signature=c"),
        ];
        let origin = format!("http://{}", self.address);
        let response = http_request::send(&origin, "POST", "/", &headers, request.to_string());
        let response = response.expect("dynalite responds");
        assert!(response.status.is_success(), "{}", String::from_utf8_lossy(&response.body));
        serde_json::from_slice(&response.body).expect("dynalite sends JSON")
    }

    /// Returns the product.
    #[must_use]
    pub fn kind(&self) -> AwsKind {
        self.kind
    }

    /// Returns the server's address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the store's URL, with the access key.
    #[must_use]
    pub fn url(&self) -> String {
        self.url_at(&self.address.to_string())
    }

    /// Returns that URL for another `host`. One server has no clock skew, and tests wait less without.
    #[must_use]
    pub fn url_at(&self, host: &str) -> String {
        let scheme = if self.kind == AwsKind::Dynalite { "dynamodb" } else { "s3" };
        let user = format!("{}:{}", Self::KEY_ID, Self::SECRET);
        format!("{scheme}://{user}@locks?region=us-east-1&endpoint=http://{host}&clock_skew=0s")
    }
}

fn succeeds(address: SocketAddr, method: &str, path: &str) -> bool {
    let response =
        http_request::send(&format!("http://{address}"), method, path, &[], String::new());
    response.is_ok_and(|response| response.status.is_success())
}
