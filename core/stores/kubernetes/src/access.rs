//! The address of the API server, and the credentials for it.

use std::sync::Arc;

use leasehold_engine::raw::{Env, read_password_file};
use leasehold_engine::{Error, Result};
use leasehold_http::{Endpoint, Loaded, Tls};
use leasehold_net::TlsVerify;
use leasehold_net::tls::{Pem, client_config_from_pem};

use crate::kubeconfig;
use crate::url::Cluster;

/// Where the kubelet mounts a pod's credentials.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// What a request to the API server needs.
pub(crate) struct Access {
    pub(crate) endpoint: Endpoint,
    pub(crate) tls: Tls,
    /// The value of the `Authorization` header.
    pub(crate) authorization: Option<String>,
}

/// How the server's certificate is verified.
#[derive(Default)]
pub(crate) struct Trust {
    pub(crate) verify: TlsVerify,
    pub(crate) ca: Option<Pem>,
    pub(crate) server_name: Option<String>,
}

/// How the client authenticates.
#[derive(Default)]
pub(crate) struct User {
    pub(crate) authorization: Option<String>,
    /// A certificate and its key.
    pub(crate) identity: Option<(Pem, Pem)>,
}

impl Access {
    pub(crate) async fn load(env: Env, cluster: Cluster) -> Result<Loaded<Self>> {
        let access = match cluster {
            Cluster::Context { name, kubeconfig } => {
                return kubeconfig::load(&env, kubeconfig.as_deref(), &name).await;
            }
            Cluster::Server { endpoint, ca, token_file } => {
                Self::from_files(endpoint, ca.as_deref(), token_file.as_deref()).await?
            }
            Cluster::Own => Self::of_pod().await?,
        };
        Ok(Loaded::from_files(access))
    }

    pub(crate) fn new(endpoint: Endpoint, trust: Trust, user: User) -> Result<Self> {
        // Without TLS, as behind `kubectl proxy`, the system need not have any certificates.
        let verify = if endpoint.uses_tls() { trust.verify } else { TlsVerify::None };
        let config = client_config_from_pem(verify, trust.ca, user.identity)?;
        let tls = Tls::Config(Arc::new(config), trust.server_name);
        Ok(Self { endpoint, tls, authorization: user.authorization })
    }

    async fn of_pod() -> Result<Self> {
        let message = "cannot use this pod's service account: check that \
            automountServiceAccountToken is not false";
        let unusable = || Error::invalid_input(message);
        let ca = format!("{SERVICE_ACCOUNT}/ca.crt");
        let token = format!("{SERVICE_ACCOUNT}/token");
        Self::from_files(own_endpoint().ok_or_else(unusable)?, Some(&ca), Some(&token))
            .await
            .map_err(|cause| unusable().with_source(cause))
    }

    async fn from_files(endpoint: Endpoint, ca: Option<&str>, token: Option<&str>) -> Result<Self> {
        let ca = match ca {
            Some(path) => Some(Pem::read("CA certificates", path).await?),
            None => None,
        };
        let authorization = match token {
            Some(path) => Some(bearer(&read_password_file(path).await?)),
            None => None,
        };
        let user = User { authorization, identity: None };
        Self::new(endpoint, Trust { ca, ..Trust::default() }, user)
    }
}

pub(crate) fn bearer(token: &str) -> String {
    format!("Bearer {}", token.trim())
}

/// Returns the API server of the cluster in which this process runs, if it is in a pod.
pub(crate) fn own_endpoint() -> Option<Endpoint> {
    let host = variable("KUBERNETES_SERVICE_HOST")?;
    let host = if host.contains(':') { format!("[{host}]") } else { host };
    let port = variable("KUBERNETES_SERVICE_PORT").unwrap_or_else(|| "443".to_owned());
    Endpoint::parse(&format!("https://{host}:{port}"))
}

pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}
