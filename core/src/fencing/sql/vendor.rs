//! The kind of database, and the placeholder style, which depends on the
//! driver.

use std::fmt;
use std::str::FromStr;

use crate::{Error, Result};

/// A kind of SQL database.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Vendor {
    /// SQLite, 3.24 or later.
    Sqlite,
    /// PostgreSQL and compatible databases.
    Postgres,
    /// MySQL (8.0.16 or later) and MariaDB (10.2.1 or later), with InnoDB. Older versions ignore
    /// the `CHECK` constraint that rejects out-of-range tokens.
    Mysql,
}

impl Vendor {
    /// All vendors.
    pub const ALL: &[Self] = &[Self::Sqlite, Self::Postgres, Self::Mysql];

    /// `sqlite`, `postgresql` or `mysql`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sqlite => "sqlite",
            Self::Postgres => "postgresql",
            Self::Mysql => "mysql",
        }
    }

    /// Returns the style that Rust drivers use: `$1` on PostgreSQL, and `?` elsewhere.
    #[must_use]
    pub const fn style(self) -> ParamStyle {
        match self {
            Self::Sqlite | Self::Mysql => ParamStyle::Question,
            Self::Postgres => ParamStyle::Dollar,
        }
    }
}

impl fmt::Display for Vendor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Vendor {
    type Err = Error;

    /// Parses a [`name`](Self::name), or `mariadb`.
    fn from_str(name: &str) -> Result<Self> {
        let name = if name == "mariadb" { "mysql" } else { name };
        find_by_name("database vendor", name, Self::ALL, Self::name)
    }
}

/// A driver's placeholder syntax. The names follow Python's DB-API where it defines one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum ParamStyle {
    /// `?`, named `qmark`.
    Question,
    /// `$1`, named `dollar`.
    Dollar,
    /// `:1`, named `numeric`.
    Numeric,
    /// `:resource`, named `named`.
    Named,
    /// `%s`, named `format`.
    Format,
    /// `%(resource)s`, named `pyformat`.
    Pyformat,
}

impl ParamStyle {
    /// All styles.
    pub const ALL: &[Self] =
        &[Self::Question, Self::Dollar, Self::Numeric, Self::Named, Self::Format, Self::Pyformat];

    /// `qmark`, `dollar`, `numeric`, `named`, `format` or `pyformat`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Question => "qmark",
            Self::Dollar => "dollar",
            Self::Numeric => "numeric",
            Self::Named => "named",
            Self::Format => "format",
            Self::Pyformat => "pyformat",
        }
    }

    /// Returns the placeholders for the resource and the fencing token.
    pub(super) const fn markers(self) -> [&'static str; 2] {
        match self {
            Self::Question => ["?", "?"],
            Self::Dollar => ["$1", "$2"],
            Self::Numeric => [":1", ":2"],
            Self::Named => [":resource", ":fence"],
            Self::Format => ["%s", "%s"],
            Self::Pyformat => ["%(resource)s", "%(fence)s"],
        }
    }
}

impl FromStr for ParamStyle {
    type Err = Error;

    /// Parses a [`name`](Self::name).
    fn from_str(name: &str) -> Result<Self> {
        find_by_name("parameter style", name, Self::ALL, Self::name)
    }
}

/// Returns the element of `all` with the given name.
fn find_by_name<T: Copy>(
    what: &str,
    name: &str,
    all: &[T],
    name_of: impl Fn(T) -> &'static str,
) -> Result<T> {
    all.iter().copied().find(|value| name_of(*value) == name).ok_or_else(|| {
        let names = all.iter().copied().map(name_of).collect::<Vec<_>>().join(", ");
        Error::invalid_input(format!("unknown {what} {name:?}: expected one of {names}"))
    })
}
