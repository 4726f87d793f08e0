//! The one series that names the longest wait for the order guard, so that an alert can quote it.
//!
//! It bypasses the `metrics` facade, which cannot remove a series and would keep one for every wait.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use crate::telemetry::scope;

/// The values of the labels of `GUARD_WAIT_INFO`.
type Wait = Option<[String; 3]>;

/// By the name of the outbox, if the process has several.
static LONGEST: Mutex<BTreeMap<Option<Arc<str>>, Wait>> = Mutex::new(BTreeMap::new());

/// Replaces the series with these values of `aggregate`, `waiters` and `holder`.
pub(crate) fn name_guard_wait(labels: Wait) {
    LONGEST.lock().unwrap_or_else(PoisonError::into_inner).insert(scope::label(), labels);
}

/// The series in the Prometheus text format.
#[cfg(feature = "monitoring")]
pub(crate) fn render_guard_wait() -> String {
    let super::Metric { name, help, labels, .. } = super::GUARD_WAIT_INFO;
    let mut waits = LONGEST.lock().unwrap_or_else(PoisonError::into_inner).clone();
    if waits.is_empty() {
        waits.insert(None, None);
    }
    let escaped = |text: &str| text.replace('\\', r"\\").replace('"', "\\\"").replace(char::is_control, " ");
    let series = waits.into_iter().map(|(outbox, wait)| {
        let value = u8::from(wait.is_some());
        let labels = labels.iter().map(|label| label.name).zip(wait.unwrap_or_default());
        let labels = labels.chain(outbox.map(|name| ("outbox", name.to_string())));
        let labels: Vec<_> = labels.map(|(label, text)| format!("{label}=\"{}\"", escaped(&text))).collect();
        format!("{name}{{{}}} {value}\n", labels.join(","))
    });
    format!("# HELP {name} {help}\n# TYPE {name} gauge\n{}", series.collect::<String>())
}

#[cfg(all(test, feature = "monitoring"))]
mod tests {
    use super::*;

    #[test]
    fn a_wait_replaces_the_previous_one() {
        for aggregate in ["a", "b\"\\\n"] {
            name_guard_wait(Some([aggregate, "session 2", "session 1"].map(str::to_owned)));
        }
        let series = r#"outbox_guard_wait_info{aggregate="b\"\\ ",waiters="session 2",holder="session 1"} 1"#;
        assert_eq!(render_guard_wait().lines().skip(2).collect::<Vec<_>>(), [series]);
    }
}
