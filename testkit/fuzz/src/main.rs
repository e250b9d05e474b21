//! Runs the fuzz target that `FUZZ_TARGET` names. All targets share one executable, to link only once.

#![no_main]

use std::sync::LazyLock;

use leasehold_fuzz::{TARGETS, Target};
use libfuzzer_sys::{fuzz_mutator, fuzz_target, fuzzer_mutate};

static TARGET: LazyLock<Target> = LazyLock::new(|| {
    let name = std::env::var("FUZZ_TARGET").unwrap_or_default();
    let found = TARGETS.iter().find(|(known, _)| *known == name);
    found.expect("FUZZ_TARGET must be the name of a file in testkit/fuzz/seeds, without .txt").1
});

fuzz_target!(|input: &[u8]| {
    TARGET(&String::from_utf8_lossy(input));
});

// Most byte mutations of JSON or TOML are syntax errors, so half of all mutations change a number instead.
fuzz_mutator!(|data: &mut [u8], size: usize, max_size: usize, seed: u32| {
    let changed = seed.is_multiple_of(2).then(|| change_number(&data[..size], seed as usize / 2));
    match changed.flatten().filter(|changed| changed.len() <= max_size) {
        Some(changed) => {
            data[..changed.len()].copy_from_slice(&changed);
            changed.len()
        }
        None => fuzzer_mutate(data, size, max_size),
    }
});

/// Replaces a random number in `input` by one that is next to a power of two, up to 2^64.
fn change_number(input: &[u8], random: usize) -> Option<Vec<u8>> {
    let mut words: Vec<_> =
        input.chunk_by(|a, b| a.is_ascii_alphanumeric() && b.is_ascii_alphanumeric()).collect();
    let mut numbers: Vec<_> =
        words.iter_mut().filter(|word| word.iter().all(u8::is_ascii_digit)).collect();
    let index = (random / (65 * 3)).checked_rem(numbers.len())?;
    let number = ((1_u128 << (random % 65)) + (random % 3) as u128 - 1).to_string();
    *numbers[index] = number.as_bytes();
    Some(words.concat())
}
