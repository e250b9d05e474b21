//! Builds requests from text and from randomized templates.

use leasehold_testkit::SeededRandom;

pub(crate) fn split_args(line: &str) -> Vec<Vec<u8>> {
    line.split(' ').map(|word| word.as_bytes().to_vec()).collect()
}

pub(crate) fn pick<'a, T: ?Sized>(random: &SeededRandom, choices: &[&'a T]) -> &'a T {
    choices[usize::try_from(random.below(choices.len() as u64)).expect("index fits in usize")]
}

/// Builds a request from `template`, replacing each placeholder with a random value:
///
/// - `K`: a key. `F`: a field or member. `V`: a value.
/// - `N`, `-N`: a small number.
/// - `R`: a duration that outlasts the test. `T`: a timestamp in the far future.
/// - `S`: a score. `B`: a score bound. `L`: a lexicographic bound.
pub(crate) fn fill_template(random: &SeededRandom, template: &str) -> Vec<Vec<u8>> {
    let expand = |word: &str| -> Vec<u8> {
        let text = match word {
            "K" => pick(random, &["a", "b", "c"]).to_owned(),
            "F" => pick(random, &["f", "g", "h"]).to_owned(),
            "V" => pick(random, &["x", "7", "two words", "", "12.5", "line\r\nend", "\u{e9}"])
                .to_owned(),
            "N" => random.below(5).to_string(),
            "R" => format!("{}", 900_000 + random.below(3)),
            "-N" => format!("-{}", random.below(4)),
            "T" => format!("{}", 4_000_000_000_000 + random.below(3)),
            "S" => pick(random, &["1", "2", "-3", "0.5", "1e20", "inf", "-inf", "1234567.125"])
                .to_owned(),
            "B" => pick(random, &["-inf", "+inf", "1", "(1", "2", "(0.5", "what"]).to_owned(),
            "L" => pick(random, &["-", "+", "[f", "(f", "[g", "h"]).to_owned(),
            other => other.to_owned(),
        };
        text.into_bytes()
    };
    template.split(' ').map(expand).collect()
}
