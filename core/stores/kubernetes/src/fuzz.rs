//! The fuzz targets for the API server's responses and for credentials.

use leasehold_engine::fuzz::canary;
use leasehold_engine::{Name, block_on};
use leasehold_http::{Endpoint, Response};
use leasehold_record::Key;

use crate::access::{Access, Trust};
use crate::kubeconfig::{Kubeconfig, Section, parse_yaml};
use crate::{error, exec, lease};

/// A Lease that is written back has the same record and the same foreign holder.
///
/// The input is a status, a space, and a Lease, a list or an error.
pub fn response(input: &str) -> bool {
    let Some(response) = Response::from_fuzz_input(input) else { return false };
    let Ok(object) = error::lease_object(&response, "get", "default") else {
        let list = error::object(&response, "list", "default");
        return list.and_then(|list| lease::parse_list(list, "")).is_ok()
            || error::is_missing(&response);
    };
    let name = Name::new("lock").expect("a valid name");
    let Ok(Some(stored)) = lease::parse(object, "", Some(&name)) else { return false };
    let written = lease::build("", &Key::lock(&name), Some(&stored.version), &stored.record);
    let again = lease::parse(written, "", Some(&name)).expect("a valid Lease").expect("a record");
    assert_eq!(again.record.encode(""), stored.record.encode(""));
    assert_eq!(again.record.foreign.is_some(), stored.record.foreign.is_some());
    true
}

/// No syntax error quotes a kubeconfig, in which `$` stands for a secret. No file is read, and no plugin
/// is run.
pub fn kubeconfig(input: &str) -> bool {
    let secret = canary(input);
    let parsed = parse_yaml(&input.replace('$', &secret));
    let Ok(document) = parsed.inspect_err(|error| assert!(!error.contains(&secret), "{error}"))
    else {
        return false;
    };
    let config = Kubeconfig(vec![("/config".into(), document)]);
    let Ok(user) = config.section("user", "u") else { return false };
    if user.text("client-key").is_none()
        && let Err(error) = block_on(user.pem("client-key"))
    {
        assert!(!format!("{error:?}").contains(&secret), "{error:?}");
    }
    let plugin = Section { fields: &user.fields["exec"], ..user };
    drop(exec::command(&plugin, &endpoint(), &Trust::default()));
    true
}

/// No error quotes a plugin's output, in which `$` stands for a secret.
pub fn plugin_output(input: &str) -> bool {
    let secret = canary(input);
    let output = input.replace('$', &secret);
    let Some((user, _)) = exec::parse_output("plugin", output.as_bytes()) else { return false };
    let error = Access::new(endpoint(), Trust::default(), user).err();
    assert!(!format!("{error:?}").contains(&secret), "{error:?}");
    true
}

fn endpoint() -> Endpoint {
    Endpoint::parse("http://localhost").expect("a valid URL")
}
