//! An operator who records each gate and resolves it.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use crate::entries::Entry;
use crate::system::System;

/// The entry and the cause of each gate, by schema and id.
pub(crate) type Gates = BTreeMap<String, Vec<(Entry, String)>>;

pub(crate) async fn resolve_gates(system: &System, gates: &mut Gates) -> Infallible {
    loop {
        for (database, prefix) in system.databases() {
            // What fails during a database outage is repeated in the next round.
            for (id, entry, cause) in database.gates().await.unwrap_or_default() {
                let command: &[&str] = match (cause.starts_with("RefusedButRecorded"), database.has(entry).await) {
                    // The injected mistakes commit nothing.
                    (false, _) if cause.starts_with("TransactionEnded") => &["retry", "--override=TransactionEnded"],
                    (false, _) => &["retry"],
                    (true, Ok(false)) => &["retry", "--apply-again"],
                    (true, Ok(true)) => &["skip"],
                    (true, Err(_)) => continue,
                };
                let seen = gates.entry(format!("{} {id}", database.schema)).or_default();
                if !seen.iter().any(|(_, known)| *known == cause) {
                    seen.push((entry, cause));
                }
                let message = format!("{prefix}{id}");
                let run =
                    async |command: &[&str]| database.run(&[command, &[&message, "--reason=chaos"]].concat()).await;

                // The last error need not name this kind, since a later try can have failed otherwise.
                let result = match run(command).await {
                    Err(refusal) if refusal.contains("--override NotApplied") => {
                        run(&["retry", "--override=NotApplied"]).await
                    }
                    result => result,
                };
                if let Err(error) = result {
                    println!("{}", error.trim_end());
                }
            }
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
