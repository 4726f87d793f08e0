//! The one series that names the longest wait for the order guard, so that an alert can quote it.
//!
//! It bypasses the `metrics` facade, which cannot remove a series and would keep one for every wait.

use std::sync::{Mutex, PoisonError};

/// The values of the labels of `GUARD_WAIT_INFO`.
static LONGEST: Mutex<Option<[String; 3]>> = Mutex::new(None);

/// Replaces the series with these values of `aggregate`, `waiters` and `holder`.
pub(crate) fn name_guard_wait(labels: Option<[String; 3]>) {
    *LONGEST.lock().unwrap_or_else(PoisonError::into_inner) = labels;
}

/// The series in the Prometheus text format.
#[cfg(feature = "monitoring")]
pub(crate) fn render_guard_wait() -> String {
    let super::Metric { name, help, labels, .. } = super::GUARD_WAIT_INFO;
    let longest = LONGEST.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let value = u8::from(longest.is_some());
    let escaped = |text: &str| text.replace('\\', r"\\").replace('"', "\\\"").replace(char::is_control, " ");
    let labels = labels.iter().zip(longest.unwrap_or_default());
    let labels: Vec<_> = labels.map(|(label, text)| format!("{}=\"{}\"", label.name, escaped(&text))).collect();
    format!("# HELP {name} {help}\n# TYPE {name} gauge\n{name}{{{}}} {value}\n", labels.join(","))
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
