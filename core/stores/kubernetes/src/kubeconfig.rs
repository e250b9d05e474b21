//! Reads a context from kubeconfig files, as `kubectl` does.
//!
//! <https://kubernetes.io/docs/reference/config-api/kubeconfig.v1/>

use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine};
use leasehold_engine::raw::{Env, read_password_file};
use leasehold_engine::{Error, ErrorKind, Result};
use leasehold_http::{Endpoint, Loaded};
use leasehold_net::TlsVerify;
use leasehold_net::tls::Pem;
use yaml_rust2::{Yaml, YamlLoader};

use crate::access::{Access, Trust, User, bearer, variable};
use crate::exec;

/// The files of a configuration. The first one that defines a name wins.
struct Kubeconfig(Vec<(PathBuf, Yaml)>);

/// A context, cluster or user.
pub(crate) struct Section<'a> {
    file: &'a Path,
    pub(crate) fields: &'a Yaml,
}

/// Returns the access to the cluster of context `name`. `path` replaces the usual files.
pub(crate) async fn load(env: &Env, path: Option<&str>, name: &str) -> Result<Loaded<Access>> {
    let config = Kubeconfig::read(path)?;
    let context = config.section("context", name)?;
    let cluster = config.section("cluster", context.text("cluster").unwrap_or_default())?;
    cluster.reject(&["proxy-url"])?;
    let endpoint = cluster.text("server").and_then(Endpoint::parse).ok_or_else(|| {
        Error::invalid_input(format!("the cluster of context {name:?} has no valid server"))
    })?;
    let skips_verification = cluster.fields["insecure-skip-tls-verify"].as_bool() == Some(true);
    let trust = Trust {
        verify: if skips_verification { TlsVerify::None } else { TlsVerify::Full },
        ca: cluster.pem("certificate-authority")?,
        server_name: cluster.text("tls-server-name").map(str::to_owned),
    };
    let Some(user) = context.text("user") else {
        return Ok(Loaded::from_files(Access::new(endpoint, trust, User::default())?));
    };
    let section = config.section("user", user)?;
    section.reject(&["auth-provider", "as", "username"])?;
    let mut user = section.static_user()?;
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
    let config = Kubeconfig::read(None).ok()?;
    let mut names = config.0.iter().filter_map(|(_, file)| file["current-context"].as_str());
    names.find(|name| !name.is_empty()).map(str::to_owned)
}

impl Kubeconfig {
    fn read(path: Option<&str>) -> Result<Self> {
        let paths = match (path, variable("KUBECONFIG")) {
            (Some(path), _) => vec![PathBuf::from(path)],
            (None, Some(list)) => std::env::split_paths(&list).collect(),
            (None, None) => vec![std::env::home_dir().unwrap_or_default().join(".kube/config")],
        };
        let mut files = Vec::new();
        for path in paths.iter().filter(|path| paths.len() == 1 || path.exists()) {
            let unreadable =
                || Error::invalid_input(format!("cannot read the kubeconfig {path:?}"));
            let text = std::fs::read_to_string(path).map_err(|it| unreadable().with_source(it))?;
            let documents =
                YamlLoader::load_from_str(&text).map_err(|it| unreadable().with_source(it))?;
            files.extend(documents.into_iter().next().map(|document| (path.clone(), document)));
        }
        Ok(Self(files))
    }

    fn section(&self, kind: &str, name: &str) -> Result<Section<'_>> {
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
    fn pem(&self, field: &str) -> Result<Option<Pem>> {
        let data_field = format!("{field}-data");
        let Some(data) = self.text(&data_field) else {
            return self.path(field).map(|path| Pem::read(field, &path)).transpose();
        };
        let origin = format!("{data_field} of {:?}", self.file);
        match BASE64_STANDARD.decode(data.replace(char::is_whitespace, "")) {
            Ok(bytes) => Ok(Some(Pem { origin, bytes })),
            Err(_) => Err(Error::invalid_input(format!("the {origin} is not Base64"))),
        }
    }

    fn static_user(&self) -> Result<User> {
        let from_file = self.path("tokenFile").map(|path| read_password_file(&path)).transpose()?;
        let authorization = from_file.as_deref().or(self.text("token")).map(bearer);
        let identity = self.pem("client-certificate")?.zip(self.pem("client-key")?);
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
