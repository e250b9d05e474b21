//! Classifies the errors of `zookeeper-client`.

use leasehold_engine::{Error, ErrorKind};
use leasehold_net::TlsOptions;
use zookeeper_client as zk;

use super::ZooKeeperUrl;

/// Converts the error of a request.
pub(super) fn convert(url: &ZooKeeperUrl, error: zk::Error) -> Error {
    use zk::Error::*;
    let hint = match error {
        // A digest login never fails, so a wrong password only shows as missing permission.
        NoAuth | AuthFailed => {
            "; check user:password@ in the URL. The client needs the permissions create and read on \
             the URL's path, and access to the nodes of other clients (see acl=)"
        }
        InvalidAcl => "; acl=creator needs user:password@ or a client certificate",
        NoNode
        | NodeExists
        | NotEmpty
        | BadVersion
        | NoChildrenForEphemerals
        | BadArguments(_)
        | QuotaExceeded
        | Unimplemented => "",
        // The outcome of any other request is unknown.
        _ => return unavailable(url, "is unavailable").with_source(error),
    };
    let servers = url.endpoints.join(",");
    Error::new(ErrorKind::StoreFailed, format!("ZooKeeper at {servers} replied: {error}{hint}"))
}

/// Converts the error of a connect. The crate does not report why a server was unreachable, so the
/// `advice` on a failed TLS handshake comes from a probe.
pub(super) fn convert_connect(url: &ZooKeeperUrl, error: zk::Error, advice: Option<&str>) -> Error {
    if !matches!(error, zk::Error::NoHosts | zk::Error::Timeout) {
        return convert(url, error);
    }
    if let Some(advice) = advice {
        return unavailable(url, &format!("failed the TLS handshake: {advice}"));
    }
    let tls = match &url.tls {
        None => "add ca= if the port uses TLS",
        Some(TlsOptions { identity: None, .. }) => {
            "check ca=, that the port uses TLS, and whether it requires cert= and key="
        }
        Some(_) => "check the certificates, and that the port uses TLS",
    };
    unavailable(
        url,
        &format!(
            "accepted no connection; check the address and the quorum, raise connection_timeout= if its disk is slow, and {tls}"
        ),
    )
}

pub(super) fn unavailable(url: &ZooKeeperUrl, problem: &str) -> Error {
    let message = format!("ZooKeeper at {} {problem}", url.endpoints.join(","));
    Error::new(ErrorKind::StoreUnavailable, message)
}
