//! A line for each incident, above progress bars on a terminal. Both go to stderr: stdout has only the result.

use std::io::IsTerminal as _;
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

use crate::lifecycle::LIFECYCLE;

const REDRAW: Duration = Duration::from_millis(100);

pub(crate) struct Screen(Option<Bars>);

/// What the bars show.
pub(crate) struct Standing {
    pub(crate) committed: u64,
    pub(crate) orders: u64,
    pub(crate) credits: u64,
    pub(crate) states: String,
}

struct Bars {
    all: MultiProgress,
    committed: ProgressBar,
    orders: ProgressBar,
    credits: ProgressBar,
    states: ProgressBar,
}

impl Screen {
    pub(crate) fn new(orders: u64) -> Self {
        Self(std::io::stderr().is_terminal().then(|| Bars::new(orders)))
    }

    pub(crate) fn say(&self, text: &str) {
        match &self.0 {
            // A terminal that is gone is no reason to fail.
            Some(bars) => drop(bars.all.println(text)),
            None => eprintln!("{text}"),
        }
    }

    /// Draws how things stand, for as long as it is polled.
    pub(crate) async fn follow(&self, standing: impl Fn() -> Standing) {
        let Some(bars) = &self.0 else { return std::future::pending().await };

        let mut tick = tokio::time::interval(REDRAW);
        loop {
            tick.tick().await;
            bars.draw(standing());
        }
    }

    pub(crate) fn close(&self) {
        if let Some(bars) = &self.0 {
            for bar in [&bars.committed, &bars.orders, &bars.credits, &bars.states] {
                bar.finish_and_clear();
            }
        }
    }
}

impl Bars {
    fn new(orders: u64) -> Self {
        let all = MultiProgress::new();
        let bar = |name: &'static str, length| {
            let bar = all.add(ProgressBar::new(length).with_prefix(name));
            bar.set_style(style("{prefix:>17} {bar:40.green/dim} {human_pos:>6}/{human_len}  {elapsed_precise}"));
            bar
        };
        let steps = LIFECYCLE.len() as u64;
        let committed = bar("committed", orders * (steps + 1));
        let delivered = bar("orders delivered", orders * steps);
        let credits = bar("credits delivered", orders);
        let states = all.add(ProgressBar::new(0));
        states.set_style(style("{wide_msg:.dim}"));
        Self { all, committed, orders: delivered, credits, states }
    }

    fn draw(&self, standing: Standing) {
        self.committed.set_position(standing.committed);
        self.orders.set_position(standing.orders);
        self.credits.set_position(standing.credits);
        self.states.set_message(standing.states);
    }
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).expect("the template is a constant")
}
