//! The options of `migrate`.

use clap::Args;

use crate::config::input::values::{bare, boolean, name};
use crate::schema::RolePrefix;

/// In a list of event types, this stands for all.
pub(crate) const ALL_EVENT_TYPES: &str = "*";

/// What to do beside the tables.
#[derive(Args, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "command-line flags")]
pub(crate) struct MigrateArgs {
    #[command(flatten)]
    pub(crate) roles: RoleArgs,
    /// Install the consumer schema instead of an outbox: the function `outbox_deduplicate` and its
    /// tables
    #[arg(long)]
    pub(crate) consumer: bool,
    /// Install an inbox for `outbox receive`, in the schema given by --schema. With --roles, this adds
    /// `PREFIX_receiver` and `_handler`
    #[arg(long, conflicts_with = "consumer")]
    pub(crate) inbox: bool,
    /// With --inbox: a message is done only once its handler has committed `outbox_apply`, and none
    /// behind it is applied before. A new inbox has this until you pass `--require-apply=false`
    #[arg(long, requires = "inbox", value_name = "BOOL", value_parser = boolean)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) require_apply: Option<bool>,
    /// With --inbox: `false` lets the inbox apply a message whose predecessor it lacks, as behind an SNS filter on
    /// a header or the body, and ends the open waits, except within a run. The inbox keeps this until you
    /// pass `true`
    #[arg(long, requires = "inbox", value_name = "BOOL", value_parser = boolean)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) wait_for_predecessors: Option<bool>,
    /// With --inbox: declare for good that an earlier consumer has handled all that was sent to this SQS queue before
    /// the inbox first reads it, so that the inbox waits for none of that. Its name or URL; repeatable
    #[arg(long, requires = "inbox", value_name = "QUEUE", value_parser = queue_name)]
    pub(crate) taken_over_queue: Vec<String>,
    /// In an outbox: the service's own handler applies this aggregate type, once and in order, without a copy
    /// in an inbox; repeatable. With --roles, this adds `PREFIX_handler`
    #[arg(long, conflicts_with_all = ["inbox", "consumer"], value_name = "AGGREGATE_TYPE", value_parser = name)]
    pub(crate) require_apply_for: Vec<String>,
    /// Undo --require-apply-for, before this aggregate type gets another destination; repeatable
    #[arg(long, conflicts_with_all = ["inbox", "consumer"], value_name = "AGGREGATE_TYPE", value_parser = name)]
    pub(crate) waive_apply_for: Vec<String>,
    /// With --inbox: take only these event types and their versions (`NAME.v2`), and discard all others;
    /// repeatable. The inbox keeps the list until you pass another, or `*` for all types
    #[arg(long, requires = "inbox", value_name = "NAME", value_parser = event_type)]
    pub(crate) event_type: Vec<String>,
    /// Forget that this service uses the outbox or inbox, as after a rename. A Rust service of that name can then no
    /// longer start on another's inbox; repeatable
    #[arg(long, conflicts_with_all = ["consumer", "print"], value_name = "NAME", value_parser = name)]
    pub(crate) remove_service: Vec<String>,
    /// Install in this schema even if another one has an outbox already, or an inbox that the service no longer lists
    #[arg(long)]
    pub(crate) another: bool,
    /// Print SQL for your own migration tool instead of connecting. The SQL installs or upgrades,
    /// and is safe to repeat
    #[arg(long)]
    pub(crate) print: bool,
}

/// A list or a pattern would match nothing, and the inbox would discard every message.
fn event_type(text: &str) -> Result<String, String> {
    let name = name(text)?;
    if name != ALL_EVENT_TYPES && name.contains(|c: char| c.is_whitespace() || ",;*".contains(c)) {
        return Err("expected one whole name, not a list or a pattern: give each event type separately".to_owned());
    }
    Ok(name)
}

/// The name of a FIFO queue, from that name or from its URL or ARN.
pub(crate) fn queue_name(text: &str) -> Result<String, String> {
    let address = bare(text).trim_end_matches('/');
    let name = address.rsplit(['/', ':']).next().unwrap_or_default();
    let is_one_queue = !address.contains(|c: char| c == ',' || c.is_whitespace()) && !address.contains(":sns:");

    if is_one_queue && name.strip_suffix(".fifo").is_some() {
        Ok(name.to_owned())
    } else {
        Err("expected the name or URL of one SQS FIFO queue, such as orders.fifo".to_owned())
    }
}

/// The roles, and the logins that get them.
#[derive(Args, Debug)]
pub(crate) struct RoleArgs {
    /// Also create the roles `PREFIX_producer`, `_dispatcher`, `_operator`, `_responder`, `_reader`
    /// and `_housekeeper`, or refresh their privileges [default prefix: that of outbox.toml, or `outbox`, with a suffix if
    /// another database has those roles]
    #[arg(long, value_name = "PREFIX", num_args = 0..=1, conflicts_with = "consumer")]
    #[allow(clippy::option_option, reason = "clap's type for an option whose value is optional")]
    pub(crate) roles: Option<Option<RolePrefix>>,
    /// Give this database roles of its own, and revoke its privileges from those that it shares with another. A
    /// login that you granted those by hand needs the new ones
    #[arg(long, conflicts_with_all = ["consumer", "print"])]
    pub(crate) separate_roles: bool,
    /// Create the roles, and grant this login those that the application and `outbox run` need
    #[arg(long, value_name = "ROLE", value_parser = login, conflicts_with = "consumer")]
    pub(crate) login: Option<String>,
    /// Create the roles, and grant this login those for every command but `migrate` and `purge`; repeatable
    #[arg(long, value_name = "ROLE", value_parser = login, conflicts_with = "consumer")]
    pub(crate) operator_login: Vec<String>,
    /// Create the roles, and let this login inspect, retry and hold; repeatable
    #[arg(long, value_name = "ROLE", value_parser = login, conflicts_with = "consumer")]
    pub(crate) responder_login: Vec<String>,
}

/// PostgreSQL would silently shorten a longer name.
fn login(text: &str) -> Result<String, String> {
    let login = name(text)?;
    if login.len() > 63 { Err("a role's name has at most 63 bytes".to_owned()) } else { Ok(login) }
}
