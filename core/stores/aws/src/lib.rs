//! The stores on AWS: `s3://BUCKET/PREFIX` and `dynamodb://TABLE?region=REGION`.
//!
//! Each is a backend of the record protocol. They share their credentials and signatures, which are
//! `reqsign`'s. `docs/stores/s3.md` and `docs/stores/dynamodb.md` describe the behaviour.

#![cfg(any(feature = "s3", feature = "dynamodb"))]

mod connection;
mod context;
mod credentials;
#[cfg(feature = "dynamodb")]
mod dynamodb;
mod error;
#[cfg(feature = "fuzz")]
#[doc(hidden)]
pub mod fuzz;
mod options;
mod probe;
#[cfg(feature = "s3")]
mod s3;

#[cfg(feature = "dynamodb")]
pub use dynamodb::DynamoDbUrl;
#[cfg(feature = "s3")]
pub use s3::S3Url;
