//! Runs the examples and the demo, and checks the documentation against the project.

mod common;
mod demo;
mod docs;
mod first;
mod nightly;
