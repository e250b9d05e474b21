//! libpq's password file (PostgreSQL manual, "The Password File").

use leasehold_engine::raw::runtime::{access_file, read_file};
use leasehold_engine::{Error, ErrorKind, Result};

use super::SqlUrl;

/// Returns the password for the URL's host with index `host`.
///
/// The error explains why there is none. It matters only if the server asks for a password.
pub(super) async fn password(url: &SqlUrl, host: usize) -> Result<String> {
    let missing = |reason: &str| {
        let message = format!(
            "cannot authenticate to {url}: it requires a password, which is neither in the URL nor \
             in PGPASSWORD, and {reason}"
        );
        Error::new(ErrorKind::StoreFailed, message)
    };
    let path = url.passfile.as_ref().ok_or_else(|| missing("PGPASSFILE is not set"))?;
    let unreadable = |cause| missing(&format!("{path:?} cannot be read")).with_source(cause);
    let metadata = access_file(path, |path| path.metadata()).await.map_err(unreadable)?;
    if !metadata.is_file() || !is_private(&metadata) {
        return Err(missing(&format!("{path:?} is ignored unless it is a file with mode 0600")));
    }
    let content = read_file(path).await.map_err(unreadable)?;
    let (host, port) = &url.hosts[host];
    let host = if super::url::is_socket(host) { "localhost" } else { host };
    find(&String::from_utf8_lossy(&content), [host, &port.to_string(), &url.database, &url.user])
        .ok_or_else(|| missing(&format!("no line of {path:?} matches")))
}

/// Returns the password of the first line that matches the host, port, database and user.
pub(super) fn find(content: &str, wanted: [&str; 4]) -> Option<String> {
    content.lines().filter(|line| !line.starts_with('#')).find_map(|mut line| {
        for value in wanted {
            let is_wildcard = line.starts_with("*:");
            let (field, rest) = split_field(line);
            line = rest.filter(|_| is_wildcard || field == value)?;
        }
        Some(split_field(line).0)
    })
}

/// Returns the first field without its escapes, and the text after its colon if it has one.
fn split_field(line: &str) -> (String, Option<&str>) {
    let mut field = String::new();
    let mut chars = line.chars();
    while let Some(next) = chars.next() {
        match next {
            ':' => return (field, Some(chars.as_str())),
            '\\' => field.push(chars.next().unwrap_or('\\')),
            _ => field.push(next),
        }
    }
    (field, None)
}

/// As in libpq, permissions are not checked on Windows.
#[cfg_attr(windows, allow(unused_variables))]
fn is_private(file: &std::fs::Metadata) -> bool {
    cfg_select! {
        unix => std::os::unix::fs::MetadataExt::mode(file) & 0o077 == 0,
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::find;

    #[test]
    fn the_first_matching_line_is_used() {
        let content = "#h:1:d:u:comment\nh:1:d:u\n\\*:1:d:u:literal\nh:2:*:u:p\\:\\\\w:rest\r\n\
                       \\:\\:1:*:*:u:ipv6\n*:*:*:u:any\n";
        for (wanted, expected) in [
            (["h", "1", "d", "u"], Some("any")),
            (["h", "2", "d", "u"], Some("p:\\w")),
            (["::1", "1", "d", "u"], Some("ipv6")),
            (["h", "1", "d", "other"], None),
        ] {
            assert_eq!(find(content, wanted).as_deref(), expected, "{wanted:?}");
        }
    }
}
