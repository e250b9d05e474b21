//! A failing schedule can be debugged only if its seed reproduces it, even in another process.

use std::process::Command;

fn replay(seed: u64) -> String {
    let mut simulate = Command::new(env!("CARGO_BIN_EXE_simulate"));
    let output = simulate.args(["--replay", &seed.to_string(), "--lines", "0"]).output();
    String::from_utf8(output.expect("the simulator runs").stdout).expect("the output is UTF-8")
}

#[test]
fn seed_produces_same_history_in_every_process() {
    // This detects, for example, code that depends on the iteration order of a `HashMap`.
    for seed in [20, 44, 80, 85, 100] {
        let first = replay(seed);
        assert!(first.contains("fingerprint"), "{first}");
        assert_eq!(first, replay(seed));
    }
}
