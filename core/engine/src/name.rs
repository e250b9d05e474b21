//! Lock names: any UTF-8 string of 1 to 1,024 bytes.
//!
//! Names are not normalized. Two names that look the same but differ in their bytes are different
//! locks, and a store's encoding must never map two names to one.

use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::{Error, Result, misuse, redact};

/// A valid lock name. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Name(Arc<str>);

impl Name {
    /// The maximum length of a name, in bytes of UTF-8.
    pub const MAX_BYTES: usize = 1024;

    /// Names of locks and recipes must not start with this.
    pub const RESERVED_PREFIX: &str = "leasehold:";

    /// Validates `name`.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if it is empty or longer than
    /// [`MAX_BYTES`](Self::MAX_BYTES).
    pub fn new(name: impl AsRef<str>) -> Result<Self> {
        let name = name.as_ref();
        match name.len() {
            0 => Err(Error::invalid_input(
                "the lock name is empty: expected 1 to 1,024 bytes of UTF-8",
            )),
            1..=Self::MAX_BYTES => Ok(Self(name.into())),
            len => Err(Error::invalid_input(format!(
                "the lock name {} has {len} bytes: 1 to 1,024 bytes of UTF-8 are allowed",
                quote_truncated(name)
            ))),
        }
    }

    /// Validates a name that a caller supplied, which must not be in the internal namespace, or be
    /// one of the mistakes in [`misuse`].
    #[doc(hidden)]
    pub fn from_caller(name: impl AsRef<str>) -> Result<Self> {
        misuse::reject_store_url("name", name.as_ref())?;
        misuse::reject_object_text("name", name.as_ref())?;
        let name = Self::new(name)?;
        if name.0.starts_with(Self::RESERVED_PREFIX) {
            return Err(Error::invalid_input(format!(
                "the name {name} starts with {:?}, which is reserved for internal records; choose \
                 another name",
                Self::RESERVED_PREFIX
            )));
        }
        Ok(name)
    }

    /// Returns the name exactly as it was given.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Quotes `text` for a message, and truncates it if it is long. Control characters are escaped, so
/// that a lock name cannot inject terminal escape sequences.
#[must_use]
pub fn quote_truncated(text: &str) -> String {
    const MAX_CHARS: usize = 60;
    // After truncation, a password could no longer be recognized.
    let text = redact::value(text);
    let mut chars = text.chars();
    let start: String = chars.by_ref().take(MAX_CHARS).collect();
    let ellipsis = if chars.next().is_some() { "…" } else { "" };
    format!("{start:?}{ellipsis}")
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&quote_truncated(&self.0))
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Name {
    type Err = Error;
    fn from_str(name: &str) -> Result<Self> {
        Self::new(name)
    }
}

impl AsRef<str> for Name {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for Name {
    fn borrow(&self) -> &str {
        &self.0
    }
}
