//! All samples of a run, and whether anything grows.

use std::path::{Path, PathBuf};
use std::time::Duration;

use comfy_table::presets::UTF8_FULL_CONDENSED;
use comfy_table::{CellAlignment, Table};
use serde_json::json;

use super::measures::{MEASURES, Measure, Sample, number};
use super::plot;
use bench_support::samples::Samples;

/// Less shows nothing: vacuum comes once a minute, and each half should see one.
const LEAST: Duration = Duration::from_secs(110);
/// So many times as much is no growth.
const TOLERANCE: f64 = 1.1;

pub(crate) struct Record {
    settings: String,
    samples: Vec<(Duration, Sample)>,
}

/// A measure in the two halves of the time in which it should be level: the middle of each.
struct Halves {
    first: f64,
    second: f64,
}

impl Halves {
    fn of(values: &[f64], window: usize) -> Self {
        let median = |values: &[f64]| {
            let mut samples = Samples::default();
            let windows = values.windows(window.min(values.len()));
            samples.extend(windows.map(|window| window.iter().copied().fold(f64::INFINITY, f64::min)));
            samples.median()
        };
        let (first, second) = values.split_at(values.len() / 2);
        Self { first: median(first), second: median(second) }
    }

    fn grows(&self, measure: &Measure) -> bool {
        self.second > self.first * TOLERANCE + measure.slack
    }
}

impl Record {
    pub(crate) const fn new(settings: String) -> Self {
        Self { settings, samples: Vec::new() }
    }

    pub(crate) fn push(&mut self, at: Duration, sample: Sample) {
        self.samples.push((at, sample));
    }

    pub(crate) fn len(&self) -> usize {
        self.samples.len()
    }

    /// The last sample in one line.
    pub(crate) fn latest(&self) -> String {
        let Some((at, sample)) = self.samples.last() else { return String::new() };
        let values = MEASURES.iter().zip(sample).map(|(Measure { name, unit, .. }, value)| {
            format!("{name} {} {unit}", number(*value)).trim_end().to_owned()
        });
        format!("{} min: {}", at.as_secs() / 60, values.collect::<Vec<_>>().join("; "))
    }

    /// `None`: the run was too short to report.
    fn halves(&self, place: usize) -> Option<Halves> {
        let level: Vec<_> = self.samples.iter().filter(|(at, _)| *at >= MEASURES[place].level_from).collect();
        let lasts = level.last()?.0.saturating_sub(level.first()?.0);
        let values: Vec<_> = level.iter().map(|(_, sample)| sample[place]).collect();
        (lasts >= LEAST).then(|| Halves::of(&values, MEASURES[place].window))
    }

    /// Whether nothing grows. Also where the run was too short to report, which the table says.
    pub(crate) fn is_steady(&self) -> bool {
        let mut measures = MEASURES.iter().enumerate();
        !measures.any(|(place, measure)| self.halves(place).is_some_and(|halves| halves.grows(measure)))
    }

    pub(crate) fn table(&self) -> Table {
        let mut table = Table::new();
        table.load_style(UTF8_FULL_CONDENSED);
        table.set_header(["", "level from", "middle of the first half", "of the second half", "most", "unit", ""]);
        for (place, measure) in MEASURES.iter().enumerate() {
            let halves = self.halves(place);
            let (first, second, verdict) =
                halves.map_or((String::new(), String::new(), "too short to tell"), |halves| {
                    (
                        number(halves.first),
                        number(halves.second),
                        if halves.grows(measure) { "GROWS" } else { "steady" },
                    )
                });
            let most = self.samples.iter().map(|(_, sample)| sample[place]).fold(0.0, f64::max);
            let from = humantime::format_duration(measure.level_from).to_string();
            table.add_row([measure.name, &from, &first, &second, &number(most), measure.unit, verdict]);
        }
        for column in table.column_iter_mut().skip(1).take(4) {
            column.set_cell_alignment(CellAlignment::Right);
        }
        table
    }

    /// Plot and samples, of what there is so far; returns the folder.
    pub(crate) fn write(&self) -> PathBuf {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/soak");
        std::fs::create_dir_all(&folder).unwrap();
        plot::draw(&folder.join("soak.svg"), &self.settings, &self.samples).unwrap();
        let series = MEASURES.iter().enumerate().map(|(place, Measure { name, unit, .. })| {
            let values: Vec<_> = self.samples.iter().map(|(_, sample)| sample[place]).collect();
            json!({"name": name, "unit": unit, "values": values})
        });
        let seconds: Vec<_> = self.samples.iter().map(|(at, _)| at.as_secs()).collect();
        let all = json!({"settings": self.settings, "seconds": seconds, "series": series.collect::<Vec<_>>()});
        std::fs::write(folder.join("soak.json"), all.to_string()).unwrap();
        folder
    }
}
