//! Runs the flash sale, which fails unless its audits account for all stock.

use std::process::Command;

use crate::common::stdout_of;

pub(crate) fn all_stages_run_and_stock_survives_kills_and_pauses() {
    let mut sale = Command::new(env!("CARGO_BIN_EXE_flash-sale"));
    let output = sale.args(["--duration", "100ms"]).output().expect("the flash sale starts");
    let report = stdout_of("flash-sale", &output);
    assert_eq!(report.matches(" measured ").count(), 8, "two charts of four stages: {report}");
    assert_eq!(report.matches("4000 of 4000 units sold").count(), 2, "{report}");
}
