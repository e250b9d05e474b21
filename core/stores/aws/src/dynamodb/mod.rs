//! The DynamoDB store. Each record is an item, and its version is the id of its last write.

pub(crate) mod backend;
mod diagnose;
mod table;
mod url;

pub use url::DynamoDbUrl;
