//! The program that `languages.py` generates from the Rust samples. Cargo builds it, so that the
//! samples link the same copies of tokio and serde as leasehold does.

include!(env!("LEASEHOLD_SAMPLES"));
