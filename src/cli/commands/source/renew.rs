//! `outbox source --renew`, which declares the outboxes and inboxes of one database copies.
//!
//! One that is left out of a snapshot would go on using its original's queues. So the command covers all of them,
//! unless a schema is named, and it changes none if one would refuse.

use std::collections::BTreeSet;

use anyhow::Context as _;
use serde::Serialize;
use tracing::{info, warn};

use super::{SourceArgs, open};
use crate::cli::output::Output;
use crate::config::options::database::DatabaseArgs;
use crate::config::options::usage::BadUsage;
use crate::config::system::System;
use crate::display::text::{messages, one_line};
use crate::inspect::surroundings::neighbours;
use crate::schema::source::{NewSource, Unfinished};
use crate::{inbox, inspect, schema};

/// The result for one outbox or inbox.
#[derive(Serialize)]
struct Renewed {
    source: String,
    schema: String,
    is_inbox: bool,
    /// The original has these too.
    unfinished: Unfinished,
}

pub(super) async fn execute(args: &SourceArgs, reason: &str, system: &System, output: Output) -> anyhow::Result<()> {
    let parts = if system.has_file { selected_parts(system)? } else { parts_of_database(&system.database).await? };
    let is_alone = parts.len() == 1;

    if !is_alone {
        for part in &parts {
            let name = one_line(part.schema().unwrap_or_default());
            let refusal = || format!("nothing was renewed, because of schema {name} (--schema selects a single one)");
            ensure_renewable(args, part).await.with_context(refusal)?;
        }
    }

    let mut renewed_schemas = BTreeSet::new();
    for part in &parts {
        let renewed = renew(args, reason, part, is_alone).await?;
        report(&renewed, is_alone, output)?;
        renewed_schemas.insert(renewed.schema);
    }

    let others = neighbours(&parts[0].open_unchecked().await?).await?.into_iter().map(|other| other.schema);
    let left_out: Vec<_> = others.filter(|schema| !renewed_schemas.contains(schema)).collect();
    if !left_out.is_empty() {
        let schemas = one_line(&left_out.join(", "));
        warn!(schemas, "this database has further outboxes or inboxes: renew those too, unless that is done");
    }
    info!("this database is a copy with a new source: restart its processes");
    Ok(())
}

async fn renew(args: &SourceArgs, reason: &str, part: &DatabaseArgs, is_alone: bool) -> anyhow::Result<Renewed> {
    let store = open(args, part).await?;
    let by = args.by.clone().name();
    let source = schema::set_source(&store, NewSource::Random, &by, reason).await?;

    // Two inboxes on one queue would each get only some of its messages.
    let is_inbox = inbox::is_inbox(&store).await?;
    if args.share_queues && (is_alone || !is_inbox) {
        schema::source::share_queues(&store, &by, reason).await?;
    }

    let schema = inspect::surroundings(&store).await?.schema.unwrap_or_default();
    let unfinished = schema::source::unfinished(&store).await?;
    store.close().await;
    Ok(Renewed { source, schema, is_inbox, unfinished })
}

/// The file can describe several databases, of which some may be production's.
fn selected_parts(system: &System) -> anyhow::Result<Vec<DatabaseArgs>> {
    let parts: Vec<_> = system.selected().into_iter().map(|part| part.database.clone()).collect();
    let urls: BTreeSet<_> = parts.iter().map(|part| part.url().ok()).collect();
    if urls.len() > 1 {
        return Err(BadUsage::new("--renew is for one database: add --service").into());
    }
    Ok(parts)
}

/// The schema that the options or the URL name, or else every schema with an outbox or inbox.
async fn parts_of_database(database: &DatabaseArgs) -> anyhow::Result<Vec<DatabaseArgs>> {
    let store = database.open_unchecked().await?;
    let others = if store.schema.is_some() { Vec::new() } else { neighbours(&store).await? };
    let own = inspect::surroundings(&store).await?;
    store.close().await;
    if others.is_empty() {
        return Ok(vec![database.clone()]);
    }

    let schemas = own.schema.filter(|_| own.has_outbox).into_iter().chain(others.into_iter().map(|it| it.schema));
    Ok(schemas.map(|schema| database.other(None, None, Some(&schema))).collect())
}

async fn ensure_renewable(args: &SourceArgs, part: &DatabaseArgs) -> anyhow::Result<()> {
    let store = open(args, part).await?;
    let result = schema::source::ensure_renewable(&store).await;
    store.close().await;
    Ok(result?)
}

/// Standard output has only the source, for scripts. With several schemas, each line starts with its schema.
fn report(renewed: &Renewed, is_alone: bool, output: Output) -> anyhow::Result<()> {
    let Renewed { source, is_inbox, unfinished, .. } = renewed;
    let schema = one_line(&renewed.schema);
    output.write_verbatim(renewed, || if is_alone { source.clone() } else { format!("{schema} {source}") })?;
    if unfinished.messages == 0 {
        return Ok(());
    }

    let count = messages(unfinished.messages);
    let mut ids: Vec<_> = unfinished.first_ids.iter().map(ToString::to_string).collect();
    if unfinished.messages > ids.len() as u64 {
        ids.push("…".to_owned());
    }
    let ids = ids.join(", ");

    if *is_inbox {
        warn!(schema, count, ids, "the copy will handle its original's unfinished messages too");
    } else {
        warn!(schema, count, ids, "the copy will send its original's unfinished messages too");
    }
    Ok(())
}
