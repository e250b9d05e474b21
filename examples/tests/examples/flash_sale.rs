//! Runs the flash sale, which fails unless its audits account for all stock.

use std::process::Command;

use crate::common::{examples_dir, stdout_of};

#[test]
fn all_stages_run_and_stock_survives_kills_and_pauses() {
    let required = std::env::var("REQUIRE").is_ok_and(|it| it.split(' ').any(|it| it == "redis"));
    if !required && !examples_dir().join("../.cache/servers/redis").exists() {
        return eprintln!("skipped: `make servers` has not installed Redis");
    }
    let mut sale = Command::new(env!("CARGO_BIN_EXE_flash-sale"));
    let output = sale.args(["--duration", "100ms"]).output().expect("the flash sale starts");
    let report = stdout_of("flash-sale", &output);
    assert_eq!(report.matches(" measured ").count(), 8, "two charts of four stages: {report}");
    assert_eq!(report.matches("4000 of 4000 units sold").count(), 2, "{report}");
}
