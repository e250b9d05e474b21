//! The S3 store. Each record is an object, and its version is the ETag.

mod backend;
pub(crate) mod bucket;
mod cache;
mod diagnose;
mod keys;
mod url;

pub use url::S3Url;
