//! A real Kubernetes API server with RBAC, on an etcd of its own. The cluster has no nodes.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::daemon::{Daemon, poll_until};
use super::ports::free_port;
use super::tls_relay::TlsRelay;
use super::{EtcdCluster, EtcdSetup, certificates, http_request, locate};

const ADMIN_TOKEN: &str = "admin";
/// The options of an API server whose directory has the test kit's certificates, and a `users.csv`.
pub const API_SERVER_OPTIONS: [&str; 9] = [
    "--endpoint-reconciler-type=none",
    "--tls-cert-file=server.crt",
    "--tls-private-key-file=server.key",
    "--client-ca-file=ca.crt",
    "--token-auth-file=users.csv",
    "--authorization-mode=RBAC",
    "--service-account-issuer=test",
    "--service-account-key-file=ca.crt",
    "--service-account-signing-key-file=ca.key",
];

/// An API server on a loopback port. It is killed when dropped.
#[derive(Debug)]
pub struct KubernetesServer {
    process: Mutex<Option<Daemon>>,
    address: SocketAddr,
    relay: TlsRelay,
    etcd: EtcdCluster,
    bin_dir: PathBuf,
    dir: TempDir,
}

impl KubernetesServer {
    /// Starts the server, and waits until it has the namespace `default`.
    ///
    /// # Errors
    /// If it or etcd is not available on this machine.
    ///
    /// # Panics
    /// If it does not start.
    pub fn start() -> Result<Self, String> {
        let bin_dir = locate::bin_dir("kubernetes")?;
        let etcd = EtcdCluster::start(EtcdSetup::Single)?;
        let dir = crate::tempdir_in_memory("kubernetes").map_err(|error| error.to_string())?;
        certificates::write(dir.path(), &["127.0.0.1".to_owned()]);
        let users = format!("{ADMIN_TOKEN},admin,1,system:masters\n");
        std::fs::write(dir.path().join("users.csv"), users).expect("write the users");
        std::fs::write(dir.path().join("token"), ADMIN_TOKEN).expect("write the token");
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
        let relay = TlsRelay::start(address);
        let server = Self { process: Mutex::default(), address, relay, etcd, bin_dir, dir };
        server.restart();
        Ok(server)
    }

    /// Kills the API server if it runs, and starts it.
    ///
    /// # Panics
    /// If it does not start.
    pub fn restart(&self) {
        let mut process = self.process.lock().unwrap_or_else(PoisonError::into_inner);
        *process = None;
        let daemon = process.insert(Daemon::start(self.command()).expect("start kube-apiserver"));
        daemon.wait_for("Serving securely").expect("kube-apiserver starts");
        let paths = ["/readyz", "/api/v1/namespaces/default"];
        let responds =
            |path: &&str| self.try_request("GET", path, None).is_some_and(|it| it.0 == 200);
        poll_until("kube-apiserver is ready", || paths.iter().all(responds));
    }

    fn command(&self) -> Command {
        let mut command = Command::new(self.bin_dir.join("kube-apiserver"));
        command.current_dir(self.dir.path()).args(API_SERVER_OPTIONS).args([
            &format!("--etcd-servers=http://{}", self.etcd.address(0)),
            &format!("--secure-port={}", self.address.port()),
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
        ]);
        command
    }

    /// Returns the address of the server, which requires TLS.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns an address that leads to the server without TLS.
    #[must_use]
    pub fn plain_address(&self) -> SocketAddr {
        self.relay.address
    }

    /// Returns the path of `ca.crt`, `client.crt`, `client.key`, or the administrator's `token`.
    #[must_use]
    pub fn file(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// Returns the administrator's store URL for the namespace `default`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("{}&ca={}", self.url_at(&format!("https://{}", self.address)), self.file("ca.crt"))
    }

    /// Returns that URL for another `endpoint`. One server has no clock skew, and tests wait less without.
    #[must_use]
    pub fn url_at(&self, endpoint: &str) -> String {
        let token = self.file("token");
        format!("kubernetes://default?endpoint={endpoint}&token_file={token}&clock_skew=0s")
    }

    /// Sends a request as the administrator, and returns the status and the object.
    ///
    /// # Panics
    /// If there is no response.
    pub fn request(&self, method: &str, path: &str, body: Option<&Value>) -> (u16, Value) {
        self.try_request(method, path, body).expect("kube-apiserver responds")
    }

    fn try_request(&self, method: &str, path: &str, body: Option<&Value>) -> Option<(u16, Value)> {
        let authorization = format!("Bearer {ADMIN_TOKEN}");
        let headers = [("authorization", &*authorization), ("content-type", "application/json")];
        let origin = format!("http://{}", self.relay.address);
        let body = body.map(Value::to_string).unwrap_or_default();
        let response = http_request::send(&origin, method, path, &headers, body).ok()?;
        Some((response.status.as_u16(), serde_json::from_slice(&response.body).unwrap_or_default()))
    }

    /// Creates the objects of a manifest in YAML, which must name their `namespace` or have none.
    ///
    /// # Panics
    /// If the server rejects one.
    pub fn apply(&self, namespace: &str, manifest: &str) {
        for document in manifest.split("\n---\n") {
            let field = |name| document.lines().find_map(|line| line.strip_prefix(name));
            let (Some(version), Some(kind)) = (field("apiVersion: "), field("kind: ")) else {
                continue;
            };
            let group = if version == "v1" { "api" } else { "apis" };
            let path =
                format!("/{group}/{version}/namespaces/{namespace}/{}s", kind.to_lowercase());
            let authorization = format!("Bearer {ADMIN_TOKEN}");
            let headers =
                [("authorization", &*authorization), ("content-type", "application/yaml")];
            let origin = format!("http://{}", self.relay.address);
            let path = format!("{path}?fieldValidation=Strict");
            let response =
                http_request::send(&origin, "POST", &path, &headers, document.to_owned());
            let response = response.expect("kube-apiserver responds");
            assert!(response.status.is_success(), "{}", String::from_utf8_lossy(&response.body));
        }
    }

    /// Creates a namespace.
    ///
    /// # Panics
    /// If it exists.
    pub fn create_namespace(&self, name: &str) {
        let namespace = json!({"metadata": {"name": name}});
        assert_eq!(self.request("POST", "/api/v1/namespaces", Some(&namespace)).0, 201);
    }

    /// Returns a new token of a service account, which is valid as long as that exists.
    ///
    /// # Panics
    /// If the account does not exist.
    #[must_use]
    pub fn token_of(&self, namespace: &str, account: &str) -> String {
        let path = format!("/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token");
        let (_, response) = self.request("POST", &path, Some(&json!({"spec": {}})));
        response["status"]["token"].as_str().expect("the server issues a token").to_owned()
    }

    /// Starts a scheduler, which uses client-go's leader election on the Lease `name` in `default`.
    ///
    /// # Panics
    /// If it does not start.
    #[must_use]
    pub fn start_elector(&self, name: &str, lease_duration: Duration) -> Elector {
        let server = format!("https://{}", self.address);
        let kubeconfig = json!({
            "clusters": [{"name": "a", "cluster": {"server": server, "certificate-authority": "ca.crt"}}],
            "users": [{"name": "a", "user": {"token": ADMIN_TOKEN}}],
            "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
            "current-context": "a",
        });
        let path = self.file(&format!("{name}.kubeconfig"));
        std::fs::write(&path, kubeconfig.to_string()).expect("write the kubeconfig");
        let mut command = Command::new(self.bin_dir.join("kube-scheduler"));
        command.args([
            &format!("--kubeconfig={path}"),
            &format!("--leader-elect-resource-name={name}"),
            &format!("--leader-elect-lease-duration={}ms", lease_duration.as_millis()),
            &format!("--leader-elect-renew-deadline={}ms", lease_duration.as_millis() * 2 / 3),
            "--leader-elect-retry-period=200ms",
            "--leader-elect-resource-namespace=default",
            "--secure-port=0",
        ]);
        let daemon = Daemon::start(command).expect("start kube-scheduler");
        daemon.wait_for("attempting to acquire leader lease").expect("kube-scheduler starts");
        Elector(daemon)
    }
}

/// A candidate of client-go. It is killed when dropped, and does not release its Lease.
#[derive(Debug)]
pub struct Elector(Daemon);

impl Elector {
    const ELECTED: &str = "successfully acquired lease";

    /// Returns whether it has been the leader.
    #[must_use]
    pub fn was_elected(&self) -> bool {
        self.0.log().contains(Self::ELECTED)
    }

    /// Waits until it is the leader.
    ///
    /// # Panics
    /// After a minute.
    pub fn wait_until_elected(&self) {
        self.0.wait_for(Self::ELECTED).expect("the elector becomes the leader");
    }
}
