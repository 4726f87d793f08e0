//! A small plot of past samples, with a value axis and a time axis.

use std::fmt::Write as _;

use chrono::{DateTime, Utc};
use maud::{Markup, html};

use crate::display::text::age;
use crate::inspect::sample::PastSample;

const WIDTH: f64 = 360.0;
const HEIGHT: f64 = 48.0;
/// Keeps the line inside the picture.
const MARGIN: f64 = 3.0;
/// The period that one sample stands for.
const SAMPLE_SECONDS: f64 = 60.0;
const MIN_SPAN_SECONDS: f64 = 600.0;
/// A longer gap means that no dispatcher ran, and breaks the line.
const MAX_GAP_SECONDS: f64 = 300.0;

/// `value` picks the series, and `format` writes one of its values.
pub(crate) fn plot(
    samples: &[PastSample],
    now: DateTime<Utc>,
    value: fn(&PastSample) -> f64,
    format: fn(f64) -> String,
) -> Markup {
    let points: Vec<_> = samples.iter().map(|it| ((now - it.taken_at).as_seconds_f64().max(0.0), value(it))).collect();
    let Some((oldest, _)) = points.first() else { return html! { p.axis { "No samples yet" } } };

    let span = (oldest + SAMPLE_SECONDS).max(MIN_SPAN_SECONDS);
    let top = points.iter().map(|(_, value)| *value).fold(1.0, f64::max);

    let (mut line, mut area) = (String::new(), String::new());
    for run in points.chunk_by(|(earlier, _), (later, _)| earlier - later <= MAX_GAP_SECONDS) {
        let x = |ago: f64| MARGIN + (WIDTH - 2.0 * MARGIN) * (1.0 - ago / span);
        let y = |value: f64| HEIGHT - MARGIN - (HEIGHT - 2.0 * MARGIN) * value / top;
        let start = (run[0].0 + SAMPLE_SECONDS, run[0].1);
        let path: Vec<_> =
            std::iter::once(&start).chain(run).map(|(ago, value)| format!("{:.1} {:.1}", x(*ago), y(*value))).collect();
        let path = path.join(" ");
        write!(line, "M{path}").and(write!(area, "M{:.1} {HEIGHT} {path}V{HEIGHT}Z", x(start.0))).ok();
    }

    let period = age((span / 60.0).round() * 60.0).replace(" 0s", "").replace(" 0m", "");
    html! {
        div.chart {
            p.axis.y { span { (format(top)) } span { "0" } }
            svg.plot viewBox=(format!("0 0 {WIDTH} {HEIGHT}")) preserveAspectRatio="none" aria-hidden="true" {
                path.grid d=(format!("M0 {MARGIN}H{WIDTH}M0 {}H{WIDTH}", HEIGHT / 2.0)) {}
                path.area d=(area) {}
                path.line d=(line) {}
            }
            p.axis.x { span { (period) " ago" } span { "now" } }
        }
    }
}
