//! The terminal front end of `retry`, `replace` and `skip`: confirms an action and prints its result.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use anyhow::{anyhow, bail};
use serde::Serialize;
use serde_json::{Value, json};

use self::words::{new, outcome, past, question, were};
use super::options::filter::FilterArgs;
use super::options::target::{Bulk, Target};
use super::output::Output;
use super::progress;
use crate::config::input::values::Rate;
use crate::config::options::database::DatabaseArgs;
use crate::config::options::usage::BadUsage;
use crate::display::gates::{LISTED, override_warning, reordered_lines, reordering_warning};
use crate::display::text::{self, messages, one_line};
use crate::inspect::blocked;
use crate::message::MessageId;
use crate::model::gate_kind::GateKind;
use crate::operator::overrides::{Override, overrides};
use crate::operator::resolution::Answer;
use crate::operator::{
    Action, Applied, Obstacle, OperatorError, OrderObstacle, OrderRefused, Plan, Preview, Progress, Reordered, Risk,
    Stopped, wait_until_sent,
};
use crate::store::Store;

mod confirm;
mod versions;
mod words;

pub(crate) use crate::display::gates::listed;
pub(crate) use confirm::confirm;

/// Applies the action to the target. `wait` is the timeout for a single message to be sent.
pub(crate) async fn execute(
    action: Action<'_>,
    target: Target,
    wait: Option<Duration>,
    database: &DatabaseArgs,
    output: Output,
) -> anyhow::Result<()> {
    let Target { id, filter, bulk } = target;

    if id.is_none() && filter.is_empty() {
        let sentence = "no messages selected: pass a message id or a --cause, or select gates with --aggregate, \
                        --aggregate-type, --event-type or --older-than";
        return Err(BadUsage::new(sentence).into());
    }

    let store = if bulk.dry_run { database.open().await? } else { database.open_to_write().await? };
    let id = match id {
        Some(id) => Some(id.resolve(&store).await?),
        None => None,
    };

    match id {
        Some(id) => one(action, &store, id, &bulk, wait, output).await,
        None => many(action, &store, &filter, &bulk, output).await,
    }
}

/// Previews the action on one message, and asks first if it changes the order of others.
async fn one(
    action: Action<'_>,
    store: &Store,
    id: MessageId,
    bulk: &Bulk,
    wait: Option<Duration>,
    output: Output,
) -> anyhow::Result<()> {
    let verb = past(action.resolution());
    let Preview { moved, reordered } = action.preview(store, id).await?;
    let overrides = overrides(store, action.resolution(), &[id], |_| reordered.is_some()).await?;

    if bulk.dry_run {
        let (document, text) = (json!({ "id": id, "dry_run": true }), format!("message {id} would be {verb}"));
        let others = Others { moved, reordered, is_dry_run: true };
        let caveats = Caveats { obstacle: None, risk: action.foreseen_risk(store, id).await? };
        return write(output, document, text, &caveats, &overrides, &others);
    }

    match reordering_warning(reordered.as_slice()).filter(|_| !bulk.yes) {
        Some(warning) => {
            confirm(&with_warnings(&format!("message {id} is late. {warning}"), &overrides), 1, verb)?;
        }
        None => warn_of(action.resolution(), &overrides),
    }
    apply(action, store, id, &overrides, wait, output).await
}

async fn apply(
    action: Action<'_>,
    store: &Store,
    id: MessageId,
    overrides: &[Override],
    wait: Option<Duration>,
    output: Output,
) -> anyhow::Result<()> {
    let Applied { status, obstacle, risk, moved, copy, reordered } = action.apply(store, id).await?;
    let others = Others { moved, reordered, is_dry_run: false };

    let mut document = json!({ "id": id, "status": status });
    let mut done = format!("message {id} is {}", past(action.resolution()));
    if let Some(copy) = copy {
        document["copy_id"] = json!(copy);
        done = format!("{done} as the new message {copy}");
    }

    let Some(timeout) = wait else {
        if action.resolution() == Answer::Skip {
            document["skip_reason"] = json!(action.reason());
        }
        let text = match (&obstacle, risk) {
            (None, None) if copy.is_some() => format!("{done}, behind any later messages of its aggregate"),
            (None, None) => format!("message {id} {}", outcome(action.resolution())),
            _ => done,
        };
        return write(output, document, text, &Caveats { obstacle, risk }, overrides, &others);
    };

    // The wait shows what an obstacle or another rejection comes to.
    let caveats = Caveats { obstacle: None, risk: None };

    let waited = wait_until_sent(store, copy.unwrap_or(id), timeout).await;

    document["status"] = json!(waited.as_ref().map_or(status, |waited| waited.status));
    let is_sent = waited.as_ref().is_ok_and(|waited| waited.sent.is_ok());
    let text = if is_sent { format!("{done} and sent") } else { done.clone() };

    write(output, document, text, &caveats, overrides, &others)?;
    waited?.sent.map_err(|cause| anyhow!("{done}, but {cause}"))
}

/// Says what a skip can lose before it happens, where nobody is asked to confirm it. Any other action has named
/// the risk in an option.
fn warn_of(resolution: Answer<'_>, overrides: &[Override]) {
    for it in overrides.iter().filter(|_| resolution == Answer::Skip) {
        tracing::warn!(warning = override_warning(it), "this action overrides a promise");
    }
}

/// What may keep a resolved message from its consumer.
struct Caveats {
    obstacle: Option<Obstacle>,
    risk: Option<Risk>,
}

/// What an action on one message does to others.
struct Others {
    /// To a new aggregate.
    moved: Vec<MessageId>,
    reordered: Option<Reordered>,
    is_dry_run: bool,
}

/// Prints the result for one message, and the messages that move with it. Every form of the output has
/// every caveat.
fn write(
    output: Output,
    mut document: Value,
    mut text: String,
    Caveats { obstacle, risk }: &Caveats,
    overrides: &[Override],
    Others { moved, reordered, is_dry_run }: &Others,
) -> anyhow::Result<()> {
    let obstacle = obstacle.iter().map(|obstacle| one_line(&obstacle.to_string()));
    let mut warnings: Vec<_> = obstacle.chain(risk.iter().map(Risk::to_string)).collect();
    if !warnings.is_empty() {
        text = format!("{text}, but {}", warnings.join("\nalso, "));
    }

    if !overrides.is_empty() {
        document["overrides"] = json!(overrides.iter().map(Overridden::of).collect::<Vec<_>>());
    }
    for it in overrides {
        text = format!("{text}\n{}", override_line(it));
        warnings.push(override_warning(it));
    }

    if !warnings.is_empty() {
        document["warnings"] = json!(warnings);
    }

    if !moved.is_empty() {
        document["moved"] = json!(moved);
        let moved = messages(moved.len() as u64) + &listed(moved);
        text = format!(
            "{text}\nthe new aggregate id also applies to {moved} behind it; any with another problem stay dead"
        );
    }

    if reordered.is_some() {
        document["reordered"] = json!(reordered.as_slice());
        text = [vec![text], reordered_lines(reordered.as_slice(), *is_dry_run)].concat().join("\n");
    }

    output.write(&document, || text)
}

async fn many(action: Action<'_>, store: &Store, args: &FilterArgs, bulk: &Bulk, output: Output) -> anyhow::Result<()> {
    let verb = past(action.resolution());
    let by_cause = args.has_cause();
    let in_any_state = by_cause && !args.only_dead();
    let filter = &args.filter(store).await?;

    let plan = if by_cause {
        let heads = args.heads(store, filter, bulk.include_blocked).await?;
        Plan::of_heads(store, action, filter, heads).await
    } else if bulk.include_blocked {
        Plan::including_blocked(store, action, filter).await
    } else {
        Plan::new(store, action, filter).await
    };

    let other_versions = versions::of_heads(store, filter, in_any_state, bulk.include_blocked).await?;
    let plan = match plan {
        Err(OperatorError::NoMatch) => {
            if let Some(left_out) = text::other_versions(&other_versions) {
                bail!("nothing was {verb}, because {left_out}");
            }
            if !bulk.include_blocked
                && blocked::select(store, filter, true).await?.iter().any(|it| it.kind == Some(GateKind::LateArrival))
            {
                bail!("nothing was {verb}, because the late messages that match are not heads: add --include-blocked");
            }
            if !by_cause && let Some(head) = blocked::select(store, filter, false).await?.first() {
                bail!(
                    "no gate matches, nothing was {verb}: blocked heads are selected by their cause, such as --cause {}; \
                     see `outbox blocked`",
                    head.cause.key()
                );
            }
            match args.unknown_cause(store).await? {
                Some(problem) => bail!("nothing was {verb}, because {problem}"),
                None if in_any_state => {
                    bail!("no blocked aggregate matches, nothing was {verb}: see `outbox blocked --by-cause`")
                }
                None => bail!("no gate matches, nothing was {verb}: see `outbox blocked`"),
            }
        }
        plan => plan?,
    };

    if let Some(warning) = plan.warning() {
        tracing::warn!(warning, "check the selection before you confirm it");
    }

    let state = if in_any_state { "blocked" } else { "dead" };
    let question = question(action.resolution(), plan.accepted().len(), state, bulk.include_blocked);
    carry_out(plan, action.resolution(), &question, other_versions, store, bulk, output).await
}

/// Skips the done messages without a record that match the target's filters.
pub(crate) async fn skip_unapplied(
    Target { filter, bulk, .. }: Target,
    by: &str,
    reason: &str,
    database: &DatabaseArgs,
    output: Output,
) -> anyhow::Result<()> {
    if filter.is_empty() {
        return Err(BadUsage::new("--unapplied needs a filter: add, for example, --older-than=1h").into());
    }

    let store = if bulk.dry_run { database.open().await? } else { database.open_to_write().await? };
    let filter = filter.filter(&store).await?;

    let other_versions = versions::of_unapplied(&store, &filter).await?;
    let plan = match Plan::skipping_unapplied(&store, &filter, by, reason).await {
        Err(OperatorError::NoMatch) => {
            if let Some(left_out) = text::other_versions(&other_versions) {
                bail!("nothing was skipped, because {left_out}");
            }
            bail!("no done message without a record matches: check --schema and the filters")
        }
        plan => plan?,
    };

    let count = messages(plan.accepted().len() as u64);
    let question = format!("this skips {count} without a record, and stops reporting them as not applied");
    carry_out(plan, Answer::Skip, &question, other_versions, &store, &bulk, output).await
}

/// Confirms a plan, executes it, and reports the result.
async fn carry_out(
    plan: Plan<'_>,
    resolution: Answer<'_>,
    question: &str,
    other_versions: BTreeSet<String>,
    store: &Store,
    bulk: &Bulk,
    output: Output,
) -> anyhow::Result<()> {
    let verb = past(resolution);

    let mut rejected: Vec<_> =
        plan.rejected().iter().map(|cause| Rejection::new(cause.id(), cause.to_string())).collect();
    let unsendable = plan.unsendable().iter();
    rejected.extend(unsendable.map(|(id, reason)| Rejection::new(*id, format!("message {id}: {reason}"))));
    rejected.extend(plan.late().iter().map(Rejection::of_late));

    let accepted = plan.accepted().len();
    let matched = accepted + rejected.len();

    let mut overrides = plan.overrides().to_vec();

    let Progress { resolved, changed, delivered, reordered, late } = if bulk.dry_run || accepted == 0 {
        Progress { resolved: plan.accepted().collect(), reordered: plan.reordered().to_vec(), ..Progress::default() }
    } else {
        if bulk.yes {
            warn_of(resolution, &overrides);
        } else {
            let left_out = text::other_versions(&other_versions).map_or_default(|note| format!("; {note}"));
            let order = reordering_warning(plan.reordered()).map_or_default(|warning| format!(". {warning}"));
            confirm(&with_warnings(&format!("{question}{left_out}{order}"), &overrides), accepted, verb)?;
        }
        execute_plan(plan, store, bulk.rate, verb).await?
    };

    rejected.extend(late.iter().map(Rejection::of_late));

    // That is what a retry is for. But the operator who skips or replaces must learn of it.
    let delivered_meanwhile = if resolution == Answer::Retry { delivered.len() } else { 0 };
    let resolved_ids: HashSet<_> = resolved.iter().collect();
    overrides.retain_mut(|it| {
        it.ids.retain(|id| resolved_ids.contains(id));
        !it.ids.is_empty()
    });

    let report = Report {
        matched,
        resolved,
        reordered,
        overrides: overrides.iter().map(Overridden::of).collect(),
        warnings: overrides.iter().map(override_warning).collect(),
        changed,
        delivered,
        rejected,
        other_versions,
        dry_run: bulk.dry_run,
    };
    let lines: Vec<_> = std::iter::once(report.text(resolution)).chain(overrides.iter().map(override_line)).collect();
    output.write(&report, || lines.join("\n"))?;

    match matched - report.resolved.len() - delivered_meanwhile {
        0 => Ok(()),
        left if bulk.dry_run => bail!("{left} of {} would not be {verb}: see above", messages(matched as u64)),
        left => bail!("{left} of {} {} not {verb}: see above", messages(matched as u64), were(left)),
    }
}

/// The question of a confirmation, followed by all that the action can do wrong.
fn with_warnings(question: &str, overrides: &[Override]) -> String {
    let mut sentences = vec![question.to_owned()];
    sentences.extend(overrides.iter().map(|it| override_warning(it).trim_end_matches('.').to_owned()));
    sentences.join(". ")
}

/// The warning of an override in a result, and the command that shows its first message.
fn override_line(it: &Override) -> String {
    format!("warning: {} See `outbox show row:{}`.", override_warning(it), it.ids[0])
}

/// Shows a progress bar, and cancels on Ctrl-C.
async fn execute_plan(plan: Plan<'_>, store: &Store, rate: Rate, verb: &'static str) -> anyhow::Result<Progress> {
    let interrupt = async {
        if tokio::signal::ctrl_c().await.is_err() {
            std::future::pending::<()>().await;
        }
    };
    let bar = progress::bar(plan.accepted().len() as u64, verb);
    let show = |progress: &Progress| {
        let Progress { resolved, changed, delivered, late, .. } = progress;
        bar.set_position((resolved.len() + changed.len() + delivered.len() + late.len()) as u64);
    };
    let result = plan.execute(store, rate.per_second(), interrupt, show).await;
    bar.finish_and_clear();
    result.map_err(|Stopped { progress, failure, .. }| {
        let done = format!("{} {verb}", messages(progress.resolved.len() as u64));
        match failure {
            Some(error) => anyhow!(error).context(format!("{done} before it failed, run it again for the rest")),
            None => anyhow!("{done} before it was interrupted, run it again for the rest"),
        }
    })
}

/// The result as `--json` prints it.
#[derive(Serialize)]
pub(crate) struct Report {
    /// Gates that the filters matched.
    pub(crate) matched: usize,
    /// Resolved or, with `dry_run`, resolvable.
    #[serde(rename = "answered")]
    pub(crate) resolved: Vec<MessageId>,
    /// The aggregates whose late messages took their places, or would.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    reordered: Vec<Reordered>,
    /// The resolved messages that are gates which guard a promise.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    overrides: Vec<Overridden>,
    /// What the action can do to those gates, for each kind.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    /// Resolved by another operator, or dead again, since planning.
    pub(crate) changed: Vec<MessageId>,
    /// Failing when they were selected, and sent since.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) delivered: Vec<MessageId>,
    /// Would be invalid, sent out of order, dropped as a duplicate or applied twice.
    #[serde(rename = "refused")]
    pub(crate) rejected: Vec<Rejection>,
    /// Versions of the event type that would have matched too.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    other_versions: BTreeSet<String>,
    pub(crate) dry_run: bool,
}

/// An [`Override`] as `--json` prints it.
#[derive(Serialize)]
struct Overridden {
    kind: GateKind,
    count: usize,
    ids: Vec<MessageId>,
}

impl Overridden {
    fn of(it: &Override) -> Self {
        Self { kind: it.kind, count: it.ids.len(), ids: it.ids.clone() }
    }
}

/// A message that was left unchanged, and why.
#[derive(Serialize)]
pub(crate) struct Rejection {
    pub(crate) id: MessageId,
    pub(crate) reason: String,
    /// Set if a late message of its aggregate cannot take its place.
    #[serde(skip_serializing_if = "Option::is_none")]
    refusal: Option<OrderObstacle>,
}

impl Rejection {
    const fn new(id: MessageId, reason: String) -> Self {
        Self { id, reason, refusal: None }
    }

    fn of_late(refused: &OrderRefused) -> Self {
        Self { id: refused.id, reason: refused.to_string(), refusal: Some(refused.obstacle) }
    }
}

impl Report {
    /// The human-readable form.
    pub(crate) fn text(&self, resolution: Answer<'_>) -> String {
        let would_be = if self.dry_run { "would be " } else { "" };
        let is_shared = resolution.new_contents().is_some() && self.resolved.len() > 1;
        let same = if is_shared { format!(", each by the same new {}", new(resolution)) } else { String::new() };
        let mut lines = vec![format!(
            "{would_be}{}{same}: {}{}",
            past(resolution),
            messages(self.resolved.len() as u64),
            listed(&self.resolved)
        )];

        lines.extend(reordered_lines(&self.reordered, self.dry_run));
        lines.extend(text::other_versions(&self.other_versions));

        if !self.changed.is_empty() {
            let changed = &self.changed;
            lines.push(format!(
                "already resolved by another operator: {}{}",
                messages(changed.len() as u64),
                listed(changed)
            ));
        }
        if !self.delivered.is_empty() {
            let delivered = &self.delivered;
            lines.push(format!("delivered meanwhile: {}{}", messages(delivered.len() as u64), listed(delivered)));
        }

        lines.extend(
            self.rejected.iter().take(LISTED).map(|rejection| format!("rejected: {}", one_line(&rejection.reason))),
        );
        if self.rejected.len() > LISTED {
            lines.push(format!("rejected: {} more, use --json to list all", self.rejected.len() - LISTED));
        }

        lines.join("\n")
    }
}
