//! The dispatchers of an outbox that stores its messages once, and their faults.

use crate::database::Database;
use crate::entries::Entry;
use crate::faults::expect_fenced;
use crate::process::Process;
use crate::system::{SETTINGS, System};
use crate::tap::{Caught, Point};

const NAMES: [&str; 3] = ["dispatcher-0", "dispatcher-1", "dispatcher-2"];

/// They call the handler at this address themselves.
pub(crate) fn dispatchers(outbox: &Database, address: &str) -> Vec<Process> {
    let route = format!("--route=account=webhook:http://{address}/");
    let start = |name| {
        let mut command = outbox.command(&["run", &route, "--owner", name]);
        command.args(SETTINGS);
        Process::start(name, command)
    };
    NAMES.map(start).into()
}

/// Each hits the dispatcher whose request the handler is working on.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Dispatcher {
    KilledBeforeCommit,
    KilledAfterCommit,
    Frozen,
}

impl Dispatcher {
    pub(crate) const fn point(self) -> Point {
        match self {
            Self::KilledBeforeCommit => Point::Applying,
            Self::KilledAfterCommit | Self::Frozen => Point::Committed,
        }
    }

    /// Returns `Some` if the effect was seen. Either way, everything is running again.
    pub(crate) async fn inject(self, system: &System) -> Option<()> {
        let tap = &system.tap;
        let disrupting = system.responses.read().await;
        let caught = tap.catch(self.point()).await?;
        let Caught { entry, mark, .. } = caught;
        let dispatcher = lease_owner(system, entry).await?;
        match self {
            Self::KilledBeforeCommit => {
                dispatcher.restart();
                drop(disrupting);
                // The lease expires, and the next request has to wait in `outbox_apply`.
                tap.reaches(mark, entry, Point::Requested).await?;
                expect_fenced(tap, caught).await
            }
            Self::KilledAfterCommit => {
                dispatcher.restart();
                drop(disrupting);
                expect_fenced(tap, caught).await
            }
            Self::Frozen => {
                dispatcher.signal("-STOP");
                // Another one takes over. Then this one wakes with a response and an expired lease.
                let taken_over = expect_fenced(tap, caught).await;
                dispatcher.signal("-CONT");
                taken_over
            }
        }
    }
}

async fn lease_owner(system: &System, entry: Entry) -> Option<&Process> {
    let query = sqlx::query_scalar("SELECT lease_owner FROM outbox WHERE status = 'processing' AND payload = $1");
    let owner: String = query.bind(serde_json::json!(entry)).fetch_one(&system.outbox.pool).await.ok()?;
    NAMES.iter().position(|name| owner.starts_with(name)).map(|number| &system.senders[number])
}
