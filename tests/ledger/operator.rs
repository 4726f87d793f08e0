//! An operator who records each gate and retries it.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use crate::system::System;

/// The first cause of each gate, by schema and id.
pub(crate) type Gates = BTreeMap<String, String>;

pub(crate) async fn retry_gates(system: &System, gates: &mut Gates) -> Infallible {
    loop {
        for (database, prefix) in [(&system.outbox, ""), (&system.inbox, "row:")] {
            // What fails during a database outage is repeated in the next round.
            let unfinished = database.unfinished().await.unwrap_or_default();
            for (id, _, cause) in unfinished.into_iter().filter(|(_, status, _)| status == "dead") {
                gates.entry(format!("{} {id}", database.schema)).or_insert(cause);
                if let Err(error) = database.run(&["retry", &format!("{prefix}{id}"), "--reason=chaos"]).await {
                    println!("{}", error.trim_end());
                }
            }
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
