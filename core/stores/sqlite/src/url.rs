//! The URL of a database file: `sqlite:///absolute/path` or `sqlite:relative/path`.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use leasehold_engine::raw::queue::QueueStore;
use leasehold_engine::raw::url::{PATH_ESCAPES, redacted};
use leasehold_engine::raw::{OpenContext, ParsedUrl, Store, quote_truncated};
use leasehold_engine::{Error, Result};
use percent_encoding::{percent_decode_str, utf8_percent_encode};

use super::SqliteStore;

/// A parsed `sqlite:` URL.
#[derive(PartialEq, Debug)]
pub struct SqliteUrl {
    /// It is absolute, because the working directory may change before the store is opened.
    path: String,
}

impl SqliteUrl {
    /// The path is percent-decoded, so that it can contain any character.
    pub fn parse(text: &str) -> Result<Self> {
        let invalid = |what: &str| {
            Error::invalid_input(format!("{}: {what}", quote_truncated(&redacted(text))))
        };
        let rest = text.strip_prefix("sqlite:").unwrap_or(text);
        let path = match rest.strip_prefix("//") {
            Some(absolute) if absolute.is_empty() || absolute.starts_with('/') => absolute,
            // `sqlite://` and a path such as C:\locks.db.
            Some(path) if Path::new(path).is_absolute() => path,
            Some(_) => {
                return Err(invalid(
                    "a sqlite URL cannot have a host: write sqlite:///absolute/path or sqlite:relative/path",
                ));
            }
            None => rest,
        };
        if path.contains(['?', '#']) {
            return Err(invalid(
                "a sqlite URL takes no parameters (write %3F for a '?' in the path)",
            ));
        }
        let Ok(path) = percent_decode_str(path).decode_utf8() else {
            return Err(invalid("the path is not UTF-8 after percent-decoding"));
        };
        if path.is_empty() {
            return Err(invalid("the database path is missing"));
        }
        if path.contains('\0') {
            return Err(invalid("the database path contains a NUL character"));
        }
        // On Windows, an absolute path follows the third slash, as in a file URL.
        let after_slash =
            path.strip_prefix('/').filter(|rest| cfg!(windows) && Path::new(rest).is_absolute());
        let path = Path::new(after_slash.unwrap_or(&path));
        // Windows would take the current drive, so two processes could open different files.
        if path.has_root() && !path.is_absolute() {
            return Err(invalid(r"the path has no drive: write sqlite://C:\path\locks.db"));
        }
        Self::from_path(path)
    }

    /// Returns the URL of the database at `path`, which must be UTF-8.
    pub fn from_path(path: &Path) -> Result<Self> {
        let invalid = |problem: &str| {
            let path = quote_truncated(&path.to_string_lossy());
            Error::invalid_input(format!("the database path {path} {problem}"))
        };
        let absolute = std::path::absolute(path)
            .map_err(|cause| invalid("cannot be made absolute").with_source(cause))?;
        let path = absolute.into_os_string().into_string().map_err(|_| invalid("is not UTF-8"))?;
        Ok(Self { path })
    }
}

impl ParsedUrl for SqliteUrl {
    fn open(&self, OpenContext { env, .. }: &OpenContext) -> Result<Arc<dyn Store>> {
        Ok(Arc::new(QueueStore::new(Arc::new(SqliteStore::open(self.path.as_ref(), env)?), env)))
    }
}

impl fmt::Display for SqliteUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slash = if self.path.starts_with('/') { "" } else { "/" };
        write!(f, "sqlite://{slash}{}", utf8_percent_encode(&self.path, PATH_ESCAPES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_is_decoded_and_absolute() {
        assert_eq!(SqliteUrl::parse("sqlite:///a%20b%3Fc").unwrap().path, "/a b?c");
        let relative = SqliteUrl::parse("sqlite:locks.db").unwrap();
        assert_eq!(Path::new(&relative.path), std::env::current_dir().unwrap().join("locks.db"));
    }

    /// A displayed URL must refer to the same file, whatever characters its path contains.
    #[test]
    fn displayed_url_round_trips() {
        for path in ["/a b", "/a?b#c", "/100%", "/%41", "/ä/日本", "rel/x.db"] {
            let url = SqliteUrl::from_path(Path::new(path)).unwrap();
            assert_eq!(SqliteUrl::parse(&url.to_string()).unwrap(), url, "{url}");
        }
    }
}
