//! Contract suite, oracles, virtual time and real processes for testing leasehold.
//!
//! For tests of the library, of its bindings and of a store that someone else writes; never part of
//! a product.

mod face;
mod folder;
pub mod oracle;
mod program;

pub use face::{Face, Runner, swift_program};
pub use folder::{folder, folder_in_memory};
pub use program::program;

// The demo uses only the items above.
#[cfg(feature = "full")]
pub mod backend;
pub mod beliefs;
#[cfg(feature = "full")]
pub mod contract;
#[cfg(feature = "full")]
mod guarded;
#[cfg(feature = "full")]
pub mod history;
#[cfg(feature = "full")]
pub mod model;
#[cfg(feature = "full")]
pub mod peer;
#[cfg(feature = "full")]
mod process;
#[cfg(feature = "full")]
mod property;
#[cfg(feature = "full")]
pub mod proxy;
#[cfg(feature = "full")]
mod random;
#[cfg(feature = "full")]
pub mod server;
#[cfg(feature = "full")]
pub mod sim;
#[cfg(feature = "full")]
mod soak;
#[cfg(feature = "full")]
mod stepper;
#[cfg(feature = "full")]
mod turn;
#[cfg(feature = "full")]
mod world;

#[cfg(feature = "full")]
pub use {
    guarded::Guarded,
    process::Process,
    property::property,
    random::SeededRandom,
    soak::{size, soak},
    stepper::Stepper,
    turn::{Turn, stop_between_steps, turn_is_free},
    world::World,
};
