//! Reads a context from kubeconfig files, as `kubectl` does.
//!
//! <https://kubernetes.io/docs/reference/config-api/kubeconfig.v1/>

use std::io;
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine};
use leasehold_engine::raw::runtime::read_text_file;
use leasehold_engine::raw::{Env, read_password_file};
use leasehold_engine::{Error, ErrorKind, Result};
use leasehold_http::{Endpoint, Loaded};
use leasehold_net::TlsVerify;
use leasehold_net::tls::Pem;
use yaml_rust2::{Yaml, YamlLoader};

use crate::access::{Access, Trust, User, bearer, variable};
use crate::exec;

/// The files of a configuration. The first one that defines a name wins.
pub(crate) struct Kubeconfig(pub(crate) Vec<(PathBuf, Yaml)>);

/// A context, cluster or user.
pub(crate) struct Section<'a> {
    pub(crate) file: &'a Path,
    pub(crate) fields: &'a Yaml,
}

/// Returns the access to the cluster of context `name`. `path` replaces the usual files.
pub(crate) async fn load(env: &Env, path: Option<&str>, name: &str) -> Result<Loaded<Access>> {
    let config = Kubeconfig::read(path).await?;
    let context = config.section("context", name)?;
    let cluster = config.section("cluster", context.text("cluster").unwrap_or_default())?;
    cluster.reject(&["proxy-url"])?;
    let endpoint = cluster.text("server").and_then(Endpoint::parse).ok_or_else(|| {
        Error::invalid_input(format!("the cluster of context {name:?} has no valid server"))
    })?;
    let skips_verification = cluster.fields["insecure-skip-tls-verify"].as_bool() == Some(true);
    let trust = Trust {
        verify: if skips_verification { TlsVerify::None } else { TlsVerify::Full },
        ca: cluster.pem("certificate-authority").await?,
        server_name: cluster.text("tls-server-name").map(str::to_owned),
    };
    // As with kubectl, a server without TLS gets no credentials.
    let Some(user) = context.text("user").filter(|_| endpoint.uses_tls()) else {
        return Ok(Loaded::from_files(Access::new(endpoint, trust, User::default())?));
    };
    let section = config.section("user", user)?;
    section.reject(&["auth-provider", "as", "username"])?;
    let mut user = section.static_user().await?;
    if !section.has("exec") || user.authorization.is_some() {
        return Ok(Loaded::from_files(Access::new(endpoint, trust, user)?));
    }
    let plugin = Section { fields: &section.fields["exec"], ..section };
    let (provided, expiry) = exec::run(&plugin, &endpoint, &trust).await?;
    user = User { identity: provided.identity.or(user.identity), ..provided };
    Ok(Loaded::until(env, Access::new(endpoint, trust, user)?, expiry))
}

/// Returns the name of the current context, to suggest it in an error.
pub(crate) fn current_context() -> Option<String> {
    paths(None).iter().find_map(|path| {
        let document = parse_yaml(&std::fs::read_to_string(path).ok()?).ok()?;
        let name = document["current-context"].as_str()?;
        (!name.is_empty()).then(|| name.to_owned())
    })
}

/// Returns the first document. The parser's own message may quote a token, so the error has only its position.
pub(crate) fn parse_yaml(text: &str) -> Result<Yaml, String> {
    let documents = YamlLoader::load_from_str(text).map_err(|error| {
        let position = error.marker();
        format!("invalid YAML at line {}, column {}", position.line(), position.col() + 1)
    })?;
    Ok(documents.into_iter().next().unwrap_or(Yaml::Null))
}

fn paths(explicit: Option<&str>) -> Vec<PathBuf> {
    match (explicit, variable("KUBECONFIG")) {
        (Some(path), _) => vec![PathBuf::from(path)],
        (None, Some(list)) => std::env::split_paths(&list).collect(),
        (None, None) => vec![std::env::home_dir().unwrap_or_default().join(".kube/config")],
    }
}

impl Kubeconfig {
    async fn read(path: Option<&str>) -> Result<Self> {
        let paths = paths(path);
        let mut files = Vec::new();
        for path in &paths {
            let unreadable =
                || Error::invalid_input(format!("cannot read the kubeconfig {path:?}"));
            let text = match read_text_file(path).await {
                Err(cause) if cause.kind() == io::ErrorKind::NotFound && paths.len() > 1 => {
                    continue;
                }
                result => result.map_err(|cause| unreadable().with_source(cause))?,
            };
            files.push((
                path.clone(),
                parse_yaml(&text).map_err(|cause| unreadable().with_source(cause))?,
            ));
        }
        Ok(Self(files))
    }

    pub(crate) fn section(&self, kind: &str, name: &str) -> Result<Section<'_>> {
        let list = format!("{kind}s");
        let all = self.0.iter().flat_map(|(file, document)| {
            let items = document[list.as_str()].as_vec().into_iter().flatten();
            items.filter_map(move |item| Some((item["name"].as_str()?, file, item)))
        });
        if let Some((_, file, item)) = all.clone().find(|(other, ..)| *other == name) {
            return Ok(Section { file, fields: &item[kind] });
        }
        let known: Vec<_> = all.map(|(name, ..)| name).collect();
        Err(Error::invalid_input(format!(
            "the kubeconfig has no {kind} {name:?}; it has {known:?}"
        )))
    }
}

impl Section<'_> {
    pub(crate) fn text(&self, field: &str) -> Option<&str> {
        self.fields[field].as_str().filter(|text| !text.is_empty())
    }

    /// Returns a path, which is relative to the kubeconfig.
    pub(crate) fn path(&self, field: &str) -> Option<String> {
        let path = self.file.parent()?.join(self.text(field)?);
        Some(path.to_string_lossy().into_owned())
    }

    fn has(&self, field: &str) -> bool {
        self.text(field).is_some() || self.fields[field].as_hash().is_some()
    }

    /// Returns what `FIELD-data` contains, or the file that `field` names.
    pub(crate) async fn pem(&self, field: &str) -> Result<Option<Pem>> {
        let data_field = format!("{field}-data");
        let Some(data) = self.text(&data_field) else {
            let Some(path) = self.path(field) else { return Ok(None) };
            return Pem::read(field, &path).await.map(Some);
        };
        let origin = format!("{data_field} of {:?}", self.file);
        match BASE64_STANDARD.decode(data.replace(char::is_whitespace, "")) {
            Ok(bytes) => Ok(Some(Pem { origin, bytes })),
            Err(_) => Err(Error::invalid_input(format!("the {origin} is not Base64"))),
        }
    }

    async fn static_user(&self) -> Result<User> {
        let from_file = match self.path("tokenFile") {
            Some(path) => Some(read_password_file(&path).await?),
            None => None,
        };
        let authorization = from_file.as_deref().or(self.text("token")).map(bearer);
        let identity = self.pem("client-certificate").await?.zip(self.pem("client-key").await?);
        Ok(User { authorization, identity })
    }

    /// Ignoring one of these `fields` would change the route or the identity.
    fn reject(&self, fields: &[&str]) -> Result<()> {
        let Some(field) = fields.iter().find(|field| self.has(field)) else { return Ok(()) };
        let message = format!(
            "the kubeconfig {:?} uses {field}, which leasehold does not support: run `kubectl \
             proxy`, and replace context= in the URL with endpoint=http://127.0.0.1:8001",
            self.file
        );
        Err(Error::new(ErrorKind::Unsupported, message))
    }
}
