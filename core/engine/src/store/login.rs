//! The login in the URL of etcd or ZooKeeper.

use url::Url;

use super::credentials::read_password_file;
use super::url::{both_or_neither, credentials, invalid};
use crate::Result;

/// A user with a password.
#[derive(Clone, PartialEq)]
pub struct Login {
    /// The user's name.
    pub user: String,
    password: Password,
}

#[derive(Clone, PartialEq)]
enum Password {
    Text(String),
    File(String),
}

impl Login {
    /// Returns the login of a URL of `store`, whose `password_file` parameter is `file`.
    pub fn parse(url: &Url, store: &str, file: Option<String>) -> Result<Option<Self>> {
        let (user, text) = credentials(url, store)?;
        if text.is_some() && file.is_some() {
            return Err(invalid(store, "has both a password and a password_file"));
        }
        let password = text.map(Password::Text).or(file.map(Password::File));
        let both = both_or_neither(user, password, store, "a user and a password")?;
        Ok(both.map(|(user, password)| Self { user, password }))
    }

    /// Returns the password for a new connection.
    pub async fn password(&self) -> Result<String> {
        match &self.password {
            Password::Text(text) => Ok(text.clone()),
            Password::File(path) => read_password_file(path).await,
        }
    }

    /// Returns the file that has the password, unless the URL itself has it.
    pub fn password_file(&self) -> Option<&str> {
        if let Password::File(path) = &self.password { Some(path) } else { None }
    }
}
