//! `outbox migrate --consumer`

use anyhow::Context as _;
use ordered_outbox::Store;
use serde_json::json;

use crate::commands::consumer::warn_of_drift;
use crate::output::Output;

/// Creates what is a consumer's. Marks elsewhere are not left behind unnoticed: without them, every duplicate is new.
pub(super) async fn execute(store: &Store, another: bool, output: Output) -> anyhow::Result<()> {
    let marks = store.marks().await?;
    if !marks.are_here
        && !another
        && let [other, ..] = &marks.others[..]
    {
        anyhow::bail!(
            "schema {other} of database {} already has a consumer's high-water marks: use \
             --schema={other:?} to add the function there, or \
             --another to install a second consumer schema here",
            marks.database
        );
    }
    store.migrate_consumer().await.context("create the consumer schema")?;
    warn_of_drift(store).await?;
    output.write(&json!({ "consumer": true }), || {
        "the consumer schema is up to date: GRANT EXECUTE ON FUNCTION outbox_deduplicate, outbox_admitted TO <role>"
            .to_owned()
    })
}
