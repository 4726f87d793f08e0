//! The table and the plot of the performance page.

use std::error::Error;
use std::path::Path;

use plotters::prelude::*;

use super::scenario::Scenario;
use super::supply::Sample;
use bench_support::count;

const OURS: RGBColor = RGBColor(0, 114, 178);
const PLAIN: RGBColor = RGBColor(213, 94, 0);

pub(crate) struct Compared {
    pub(crate) scenario: Scenario,
    pub(crate) ours: Sample,
    pub(crate) plain: Sample,
}

impl Compared {
    pub(crate) fn ratio(&self) -> f64 {
        self.ours.rate() / self.plain.rate()
    }

    pub(crate) fn name(&self) -> String {
        format!("{}: {} messages", self.scenario.shape, rounded(self.scenario.backlog as f64))
    }
}

/// Two significant digits, since runs differ by more than that.
fn rounded(value: f64) -> String {
    let value: f64 = format!("{value:.1e}").parse().unwrap();
    if value < 10.0 { value.to_string() } else { count(value as u64) }
}

pub(crate) fn print_table(results: &[Compared]) {
    println!("| backlog | messages | ours, messages/s | plain, messages/s | ratio | our time spent parking |");
    println!("|---|---:|---:|---:|---:|---:|");
    for result in results {
        let Compared { scenario, ours, plain } = result;
        let figures = [scenario.backlog as f64, ours.rate(), plain.rate(), result.ratio()].map(rounded);
        println!("| {} | {} | {:.0}% |", scenario.shape, figures.join(" | "), ours.parking_percent());
    }
}

pub(crate) fn plot(path: &Path, results: &[Compared]) -> Result<(), Box<dyn Error>> {
    let root = SVGBackend::new(path, (860, 420)).into_drawing_area();
    root.fill(&WHITE)?;
    let from_the_bottom: Vec<_> = results.iter().rev().collect();
    let rates = || results.iter().flat_map(|result| [result.ours.rate(), result.plain.rate()]);
    let range = rates().fold(f64::MAX, f64::min) / 2.0..rates().fold(0.0, f64::max) * 2.0;
    let mut chart = ChartBuilder::on(&root)
        .margin(16)
        .x_label_area_size(44)
        .y_label_area_size(310)
        .build_cartesian_2d(range.log_scale(), 0..results.len() + 1)?;
    let name = |row: &usize| Some(from_the_bottom.get(row.checked_sub(1)?)?.name());
    chart
        .configure_mesh()
        .light_line_style(TRANSPARENT)
        .label_style(("sans-serif", 15))
        .x_desc("messages/s (logarithmic)")
        .x_label_formatter(&|rate| rounded(*rate))
        .y_labels(results.len() + 2)
        .y_label_formatter(&|row| name(row).unwrap_or_default())
        .draw()?;
    let rows = || from_the_bottom.iter().zip(1..);
    chart
        .draw_series(rows().map(|(result, row)| Circle::new((result.ours.rate(), row), 6, OURS.filled())))?
        .label("ordered-outbox")
        .legend(|(x, y)| Circle::new((x + 10, y), 6, OURS.filled()));
    chart
        .draw_series(rows().map(|(result, row)| TriangleMarker::new((result.plain.rate(), row), 7, PLAIN.filled())))?
        .label("plain NOT EXISTS")
        .legend(|(x, y)| TriangleMarker::new((x + 10, y), 7, PLAIN.filled()));
    chart
        .configure_series_labels()
        .position(SeriesLabelPosition::LowerLeft)
        .label_font(("sans-serif", 15))
        .background_style(WHITE)
        .draw()?;
    Ok(root.present()?)
}
