//! `outbox migrate`

use anyhow::Context as _;
use serde_json::json;

use super::consumer::without_inbox::warn_of_drift;
use crate::cli::output::Output;
use crate::config::options::database::DatabaseArgs;
use crate::config::options::migrate::MigrateArgs;
use crate::config::options::usage::BadUsage;
use crate::config::system::grants::Grants;
use crate::config::system::installation::{Installation, check_place, fix_drift};
use crate::config::system::{System, findings, unused_keys};
use crate::display::sentence::{safe, sentence};
use crate::inbox::subscription::{self, Subscription};
use crate::inbox::takeover;
use crate::model::shell::shell_word;
use crate::registry::services;
use crate::schema::role_prefix::{self, PrefixOrigin};
use crate::schema::{RolesError, Script};
use crate::store::Store;
use crate::telemetry::scope;
use crate::{inbox, schema, without_inbox};

/// Sets the inbox's event types. Returns a line about those that were listed and are not wanted.
async fn subscribe(store: &Store, mut wanted: Subscription, keeps_others: bool) -> anyhow::Result<String> {
    let others = subscription::read(store).await?.beyond(&wanted);
    let names = safe(&others.join(", "));
    let line = if others.is_empty() {
        String::new()
    } else if keeps_others {
        wanted = Subscription::new(&[wanted.names(), others].concat());
        format!(
            "\nit still takes {names}, which the file lacks: to discard a type, name each of the others in `outbox migrate --inbox --event-type=NAME`"
        )
    } else {
        format!("\nit no longer takes {names}")
    };
    subscription::subscribe(store, &wanted).await?;
    Ok(line)
}

/// Migrates each selected part, or prints the script for one.
pub(crate) async fn execute(typed: MigrateArgs, system: &System, output: Output) -> anyhow::Result<()> {
    let prints = typed.print;
    let wants_roles = typed.roles.wants_roles();
    let keeps_event_types = system.has_file && typed.event_type.is_empty();
    if prints {
        system.one_part()?;
    }
    // A deployment migrates first, so it ends here, before it replaces a process with one that cannot start.
    findings::ensure_no_problem(system)?;
    unused_keys::log(system);

    let mut installations = Vec::new();
    for (part, args) in system.with_options(typed)? {
        if system.has_file && (args.consumer || args.inbox && !part.is_inbox()) {
            return Err(BadUsage::new("the file says what each schema is: remove --inbox and --consumer").into());
        }
        if args.inbox && !part.database.has_schema() {
            let problem = "an inbox needs a schema of its own: add --schema, for example --schema=billing";
            return Err(BadUsage::new(problem).into());
        }
        if args.waive_apply_for.iter().any(|name| args.require_apply_for.contains(name)) {
            return Err(BadUsage::new("a type is both required and waived: remove it from `require-apply-for`").into());
        }
        let installation = Installation::new(args, system, part, wants_roles)?;
        let installation = Installation { keeps_event_types, ..installation };
        if prints {
            return print(&installation, &part.database, output);
        }
        installations.push((part, installation));
    }
    system.each(installations, output, install).await
}

fn print(wanted: &Installation, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let event_types = wanted.event_types.as_ref().map(Subscription::names);
    let prefix = wanted.grants.as_ref().map(|grants| &grants.prefix);
    let mut script = Script::new(database.offline_schema()?, wanted.allows_another);
    if let Some(Grants { prefix_origin, memberships, optional_memberships, are_roles_optional, .. }) = &wanted.grants {
        script = script.derived_prefix(*prefix_origin != PrefixOrigin::Given);
        script = script.memberships(memberships).optional_memberships(optional_memberships, *are_roles_optional);
    }
    let sql = if wanted.is_consumer {
        script.consumer()
    } else if wanted.is_inbox {
        let script = script.require_apply(wanted.requires_apply).wait_for_predecessors(wanted.waits_for_predecessors);
        script.taken_over_queues(&wanted.taken_over_queues).event_types(event_types.as_deref()).inbox(prefix)
    } else {
        script.apply_for(&wanted.required_types, &wanted.waived_types).outbox(prefix)
    };
    output.write_verbatim(&json!({ "sql": sql }), || sql.trim_end().to_owned())
}

/// Applies what is missing, and fixes drift.
async fn install(wanted: Installation, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let store = database.open_unchecked().await?;

    if store.is_pooled() {
        anyhow::bail!(
            "the database URL points to a pooler in transaction mode, which cannot keep the migration \
             lock: connect directly to PostgreSQL, or use session mode"
        );
    }
    store.check_writable().await?;

    if wanted.is_consumer {
        return install_consumer(&store, wanted.allows_another, output).await;
    }

    check_place(&store, wanted.allows_another || wanted.is_inbox).await?;
    if let Some(listing) = &wanted.listing
        && let Some(problem) = Box::pin(listing.check(&store, &database.login()?)).await?
    {
        anyhow::bail!(problem.finding);
    }

    let migrated = if wanted.is_inbox { schema::migrate_inbox(&store).await? } else { schema::migrate(&store).await? };
    let mut document = json!({ "from": migrated.from, "to": migrated.to });
    let mut text = if migrated.from == migrated.to {
        format!("the schema is up to date at version {}", migrated.to)
    } else {
        format!("migrated the schema from version {} to {}", migrated.from, migrated.to)
    };

    if inbox::is_inbox(&store).await? {
        if scope::current().is_none() {
            text += "\nthis is an inbox: pass its --schema to every command";
        }
        document["inbox"] = json!(true);
    }

    // First: the roles need the functions.
    let (mut fixed, mut remaining) = fix_drift(&store).await;

    text += &set_services(&store, &wanted, &mut document).await?;
    text += &set_apply_requirements(&store, &wanted, &mut document).await?;

    if wanted.is_inbox {
        text += set_waiting(&store, wanted.waits_for_predecessors, &mut document).await?;
        text += &take_over(&store, &wanted.taken_over_queues, &mut document).await?;
    }

    if let Some(event_types) = wanted.event_types {
        text += &subscribe(&store, event_types, wanted.keeps_event_types).await?;
    }
    if wanted.is_inbox {
        let event_types = subscription::read(&store).await?.names();
        if !event_types.is_empty() {
            text = format!("{text}\nit discards all event types but {}", safe(&event_types.join(", ")));
            document["event_types"] = json!(event_types);
        }
    }

    if let Some(grants) = &wanted.grants {
        text += &match grant(&store, grants, &mut document).await {
            Err(error) if grants.are_roles_optional => not_granted(&error, &mut document),
            lines => lines?,
        };
        if !remaining.is_empty() {
            // Granting the roles also revokes privileges from PUBLIC.
            let (more, rest) = fix_drift(&store).await;
            fixed.extend(more);
            remaining = rest;
        }
    }

    remaining.extend(schema::row_security::warning(&store).await?);
    for (key, label, findings) in [("repaired", "repaired", fixed), ("not_repaired", "not repaired", remaining)] {
        if !findings.is_empty() {
            text.extend(findings.iter().map(|finding| format!("\n{label}: {}", safe(finding))));
            document[key] = json!(findings);
        }
    }

    output.write(&document, || text)
}

/// Records the file's service, and removes those that were named. Returns a line about each of these.
async fn set_services(
    store: &Store,
    wanted: &Installation,
    document: &mut serde_json::Value,
) -> anyhow::Result<String> {
    if let Some(listing) = &wanted.listing {
        services::record(store, &listing.service).await?;
    }
    if wanted.removed_services.is_empty() {
        return Ok(String::new());
    }

    let removed = services::remove(store, &wanted.removed_services).await?;
    document["removed_services"] = json!(removed);
    let mut text = String::new();
    for name in &wanted.removed_services {
        let result = if removed.contains(name) { "is removed" } else { "was not recorded here" };
        text = format!("{text}\nservice {} {result}", safe(name));
    }
    Ok(text)
}

/// Sets whether the inbox waits for predecessors. Returns a line if it does not, or did not.
async fn set_waiting(
    store: &Store,
    wanted: Option<bool>,
    document: &mut serde_json::Value,
) -> anyhow::Result<&'static str> {
    let was_waiting = schema::waits_for_predecessors(store).await?;
    let is_waiting = wanted.unwrap_or(was_waiting);
    if was_waiting && is_waiting {
        return Ok("");
    }

    schema::wait_for_predecessors(store, is_waiting).await?;
    document["wait_for_predecessors"] = json!(is_waiting);
    Ok(if is_waiting {
        "\nit waits for predecessors again"
    } else {
        "\nit does not wait for predecessors: later messages can overtake a lost one"
    })
}

/// Declares these queues as taken over. Returns a line about each that was not declared yet.
async fn take_over(store: &Store, queues: &[String], document: &mut serde_json::Value) -> anyhow::Result<String> {
    let mut text = String::new();
    for queue in takeover::declare_missing(store, queues).await? {
        text = format!("{text}\n{} is taken over: the inbox expects nothing from before its first read", safe(queue));
    }

    if !queues.is_empty() {
        document["taken_over_queues"] = json!(queues);
    }
    Ok(text)
}

/// Sets which messages need `outbox_apply`, and returns the lines that say so.
async fn set_apply_requirements(
    store: &Store,
    wanted: &Installation,
    document: &mut serde_json::Value,
) -> anyhow::Result<String> {
    let mut text = String::new();
    if let Some(is_required) = wanted.requires_apply {
        schema::require_apply(store, is_required).await?;
        text += requirement(store, is_required).await?;
        document["require_apply"] = json!(is_required);
    }

    schema::require_apply_for(store, &wanted.required_types, true).await?;
    let required_before = inbox::required_types(store).await?;
    for name in &wanted.waived_types {
        let result = if required_before.contains(name) { "is no longer required" } else { "was not required" };
        text = format!("{text}\noutbox_apply {result} for {}", safe(name));
    }
    schema::require_apply_for(store, &wanted.waived_types, false).await?;

    let required_types = inbox::required_types(store).await?;
    if !required_types.is_empty() {
        text = format!("{text}\noutbox_apply is required for {}", safe(&required_types.join(", ")));
        document["require_apply_for"] = json!(required_types);
    }

    Ok(text)
}

/// Sets up the roles, and grants them to their logins. Returns lines about that, and adds it to `document`.
async fn grant(store: &Store, grants: &Grants, document: &mut serde_json::Value) -> anyhow::Result<String> {
    let grants = &grants.in_database(store).await?;
    let Grants { prefix, optional_memberships, .. } = grants;

    let roles = match schema::install_roles(store, prefix).await {
        Err(RolesError::MayNotCreate { role, statements }) => {
            let statements = [vec![statements], grants.statements(store).await?].concat().join("; ");
            return Err(RolesError::MayNotCreate { role, statements }.into());
        }
        roles => roles?,
    };

    if grants.needs_responder() && !roles.contains(&prefix.of("responder")) {
        anyhow::bail!(
            "this login may not set up the role {}: ask an administrator to run `{}`, then repeat this command",
            prefix.of("responder"),
            grants.statements(store).await?.join("; ")
        );
    }
    document["roles"] = json!(roles);

    let mut text = "\nprivileges are up to date".to_owned();
    let mut memberships = grants.memberships.clone();
    if memberships.is_empty() {
        text = format!("{text}; GRANT these roles to your login roles: {}", roles.join(", "));
    } else {
        schema::grant_memberships(store, &memberships).await?;
    }
    for optional in optional_memberships.chunks(1) {
        match schema::grant_memberships(store, optional).await {
            Ok(()) => memberships.extend_from_slice(optional),
            Err(error) => text += &not_granted(&error.into(), document),
        }
    }

    if !memberships.is_empty() {
        document["grants"] = json!(memberships);
    }
    for of_login in memberships.chunk_by(|one, other| one.login == other.login) {
        let roles: Vec<_> = of_login.iter().map(|membership| membership.role.as_str()).collect();
        text = format!("{text}\nlogin {} has {}", safe(&of_login[0].login), roles.join(", "));
    }

    let responder = prefix.of("responder");
    if !roles.contains(&responder) {
        text = format!(
            "{text}\nthe optional role {responder} is not set up: to use it, ask an administrator to create it as a \
             member of {}, and repeat this command",
            prefix.of("reader")
        );
    }

    if grants.prefix_origin == PrefixOrigin::Separated {
        text += &separate_roles(store, grants, document).await?;
    }
    Ok(text)
}

/// Call it once the logins have their new roles. Returns lines about what is left to do.
async fn separate_roles(store: &Store, grants: &Grants, document: &mut serde_json::Value) -> anyhow::Result<String> {
    let text = "\nno other database's roles have privileges here";
    let Some(statement) = role_prefix::separate(store, &grants.logins()).await? else {
        return Ok(format!("{text}: revoke them from the logins that you granted them by hand"));
    };

    document["left_to_revoke"] = json!(statement);
    Ok(format!(
        "{text}, but these logins can still use the other database. Leave out any that serves it too, and run: {}",
        safe(&statement)
    ))
}

/// Returns a line about a grant that a default schedule lacks, and adds it to `document`.
fn not_granted(error: &anyhow::Error, document: &mut serde_json::Value) -> String {
    let finding = format!("a producer cannot check this inbox for lost messages: {}", sentence(error));
    let mut findings = document["not_granted"].as_array().cloned().unwrap_or_default();
    findings.push(json!(finding));
    document["not_granted"] = json!(findings);
    format!("\nnot granted: {}", safe(&finding))
}

async fn requirement(store: &Store, is_required: bool) -> anyhow::Result<&'static str> {
    Ok(if !is_required {
        "\noutbox_apply is optional: the handler's response decides whether a message is done"
    } else if inbox::contradictions(store, 0, false).await?.unverified {
        "\noutbox_apply is required, but no handler has committed it so far: until yours does, it gets each \
         aggregate's first message again and again; to undo this, pass --require-apply=false"
    } else {
        "\noutbox_apply is required: a message is done only with its record"
    })
}

/// Creates what is a consumer's. Marks elsewhere are not left behind unnoticed: without them, every duplicate is new.
pub(super) async fn install_consumer(store: &Store, another: bool, output: Output) -> anyhow::Result<()> {
    let marks = without_inbox::marks(store).await?;
    if !marks.are_here
        && !another
        && let [other, ..] = &marks.others[..]
    {
        anyhow::bail!(
            "schema {other} of database {} already has a consumer's high-water marks: use \
             --schema={} to add the function there, or \
             --another to install a second consumer schema here",
            marks.database,
            shell_word(other)
        );
    }
    schema::migrate_consumer(store).await.context("create the consumer schema")?;
    if schema::has_legacy_form(store).await.context("look for outbox_consume")? {
        anyhow::bail!(
            "outbox_deduplicate is installed, but outbox_consume, which drops late messages, stays until its marks are \
             assigned: run `outbox consumer assign`, deploy consumers that call outbox_deduplicate, and migrate again"
        );
    }
    warn_of_drift(store).await?;
    output.write(&json!({ "consumer": true }), || {
        "the consumer schema is up to date: GRANT EXECUTE ON FUNCTION outbox_deduplicate, outbox_admitted TO <role>"
            .to_owned()
    })
}
