//! Runs the examples and the demo, and checks the documentation against the project.

#[cfg(all(feature = "axum", unix))]
mod axum;
mod common;
mod demo;
mod docs;
mod first;
mod nightly;
