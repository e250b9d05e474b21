//! The URL of a namespace: `kubernetes://NAMESPACE[?parameters]`.

use std::fmt;
use std::sync::Arc;

use leasehold_engine::raw::url::{invalid, parameters, split_hosts, write_query};
use leasehold_engine::raw::{Env, OpenContext, ParsedUrl, Store};
use leasehold_engine::{Error, Result};
use leasehold_http::Endpoint;
use leasehold_record::{RecordBackend, RecordStore, Settings};

use crate::backend::KubernetesBackend;
use crate::{access, keys, kubeconfig};

const STORE: &str = "kubernetes";
const MAX_PREFIX_BYTES: usize = 128;

/// A parsed Kubernetes URL.
#[derive(Clone, PartialEq)]
pub struct KubernetesUrl {
    pub(crate) namespace: String,
    pub(crate) cluster: Cluster,
    /// The start of every name: `?prefix=`.
    pub(crate) prefix: String,
    settings: Settings,
}

/// How the URL selects the cluster. A kubeconfig's current context never does, because it changes with
/// what the user last worked on.
#[derive(Clone, PartialEq)]
pub(crate) enum Cluster {
    /// The one in which this pod runs.
    Own,
    Context {
        name: String,
        kubeconfig: Option<String>,
    },
    Server {
        endpoint: Endpoint,
        ca: Option<String>,
        token_file: Option<String>,
    },
}

impl KubernetesUrl {
    /// Parses the URL. An error names the invalid part, and contains no credentials.
    pub fn parse(text: &str) -> Result<Self> {
        let expected = "must name one namespace and nothing else, as in kubernetes://default";
        let rest = text.strip_prefix("kubernetes://").unwrap_or_default();
        let namespace = rest.split('?').next().unwrap_or_default().trim_end_matches('/');
        if !keys::is_label(namespace) || namespace.len() > 63 || rest.contains('#') {
            return Err(invalid(STORE, expected));
        }
        let url = &split_hosts(text)?[0];
        let endpoint = Endpoint::from_query(url, STORE, "https://host:6443")?;
        let names =
            ["context", "kubeconfig", "endpoint", "ca", "token_file", "prefix", "clock_skew"];
        let [context, kubeconfig, _, ca, token_file, prefix, clock_skew] =
            parameters(url, STORE, names)?;
        if kubeconfig.is_some() && context.is_none() {
            return Err(invalid(STORE, "has a kubeconfig, and needs context= to select a cluster"));
        }
        if endpoint.is_none() && (ca.is_some() || token_file.is_some()) {
            return Err(invalid(STORE, "has ca or token_file, which apply only with endpoint="));
        }
        if token_file.is_some() && !endpoint.as_ref().is_some_and(Endpoint::is_confidential) {
            return Err(invalid(STORE, "has a token_file, so its endpoint needs https://"));
        }
        let cluster = match (context, endpoint) {
            (None, None) => Cluster::Own,
            (Some(name), None) => Cluster::Context { name, kubeconfig },
            (None, Some(endpoint)) => Cluster::Server { endpoint, ca, token_file },
            (Some(_), Some(_)) => return Err(invalid(STORE, "has both context and endpoint")),
        };
        let prefix = prefix.unwrap_or_default();
        if prefix.len() > MAX_PREFIX_BYTES {
            let problem = format!("has a prefix of more than {MAX_PREFIX_BYTES} bytes");
            return Err(invalid(STORE, &problem));
        }
        let settings = Settings::parse(STORE, clock_skew.as_deref())?;
        Ok(Self { namespace: namespace.to_owned(), cluster, prefix, settings })
    }

    /// Returns the store's records without the protocol, for tests and maintenance.
    pub fn backend(&self, env: &Env) -> Result<Arc<dyn RecordBackend>> {
        self.ensure_cluster_is_selected()?;
        Ok(Arc::new(KubernetesBackend::new(self, env)))
    }

    /// Rejects a URL without a cluster, unless this is a pod that has no kubeconfig.
    fn ensure_cluster_is_selected(&self) -> Result<()> {
        let has_kubeconfig = access::variable("KUBECONFIG").is_some();
        let situation = match (&self.cluster, access::own_endpoint()) {
            (Cluster::Own, None) => "outside a pod, the URL must select the cluster",
            (Cluster::Own, Some(_)) if has_kubeconfig => {
                "KUBECONFIG is set in this pod: unset it to use the pod's own cluster, or select one"
            }
            _ => return Ok(()),
        };
        let name = kubeconfig::current_context().unwrap_or_else(|| "NAME".to_owned());
        let explicit =
            Self { cluster: Cluster::Context { name, kubeconfig: None }, ..self.clone() };
        Err(Error::invalid_input(format!(
            "{situation}, as in {explicit} (`kubectl config get-contexts` lists the names)"
        )))
    }
}

impl ParsedUrl for KubernetesUrl {
    fn open(&self, context: &OpenContext) -> Result<Arc<dyn Store>> {
        let backend = self.backend(&context.env)?;
        Ok(Arc::new(RecordStore::new(STORE, backend, self.settings, &context.env)))
    }
}

impl fmt::Display for KubernetesUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "kubernetes://{}", self.namespace)?;
        let mut query = match self.cluster.clone() {
            Cluster::Own => Vec::new(),
            Cluster::Context { name, kubeconfig } => {
                vec![("context", Some(name)), ("kubeconfig", kubeconfig)]
            }
            Cluster::Server { endpoint, ca, token_file } => {
                vec![
                    ("endpoint", Some(endpoint.to_string())),
                    ("ca", ca),
                    ("token_file", token_file),
                ]
            }
        };
        query.push(("prefix", Some(self.prefix.clone()).filter(|prefix| !prefix.is_empty())));
        query.push(("clock_skew", self.settings.clock_skew_parameter()));
        write_query(f, query)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_displayed_with_its_settings() {
        for text in [
            "kubernetes://team-a",
            "kubernetes://a?context=prod&kubeconfig=k&prefix=x-&clock_skew=250ms",
            "kubernetes://a?endpoint=https%3A%2F%2Fhost%3A6443&ca=c&token_file=t",
        ] {
            assert_eq!(KubernetesUrl::parse(text).unwrap().to_string(), text);
        }
    }

    #[test]
    fn errors_name_the_invalid_part() {
        for (text, fragment) in [
            ("kubernetes://", "one namespace"),
            ("kubernetes://api.example.com:6443/default", "one namespace"),
            ("kubernetes://Default", "one namespace"),
            ("kubernetes://a?namespace=b", "unknown parameter"),
            ("kubernetes://a?kubeconfig=k", "needs context="),
            ("kubernetes://a?ca=c", "only with endpoint="),
            ("kubernetes://a?endpoint=host:6443", "endpoint=https://"),
            ("kubernetes://a?endpoint=https://host&context=c", "both"),
            ("kubernetes://a?clock_skew=2", "clock_skew=2s"),
        ] {
            let error = KubernetesUrl::parse(text).err().expect(text);
            assert!(error.message().contains(fragment), "{text}: {error}");
        }
    }
}
