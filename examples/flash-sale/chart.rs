//! Draws the results in the terminal.

use crate::measure::Figures;

const BAR_WIDTH: f64 = 40.0;

pub(crate) struct Row {
    pub(crate) stage: &'static str,
    pub(crate) measured: Figures,
    /// The orders per second and the p99 in milliseconds that the stage aims for.
    pub(crate) target: (f64, f64),
}

pub(crate) fn print(rows: &[Row]) {
    chart("Orders per second (store limit: plain writes per second)", 0, rows, |row| {
        let Figures { throughput, store_limit, .. } = row.measured;
        vec![("measured", throughput), ("target", row.target.0), ("store limit", store_limit)]
    });
    chart("p99 latency in ms", 1, rows, |row| {
        vec![("measured", row.measured.p99.as_secs_f64() * 1e3), ("target", row.target.1)]
    });
}

fn chart(title: &str, decimals: usize, rows: &[Row], bars: fn(&Row) -> Vec<(&'static str, f64)>) {
    let max = rows.iter().flat_map(bars).map(|(_, value)| value).fold(0.0, f64::max);
    println!("\n{title}");
    for row in rows {
        for (index, (label, value)) in bars(row).into_iter().enumerate() {
            let (stage, block) = if index == 0 { (row.stage, "█") } else { ("", "░") };
            let bar = block.repeat((value / max * BAR_WIDTH).ceil() as usize);
            println!("  {stage:<14} {label:<11} {value:>9.decimals$} {bar}");
        }
    }
}
