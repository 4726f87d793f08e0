//! What the file says about reconciling an outbox with its inboxes.

use std::collections::BTreeSet;

use clap::Args;

use super::{Link, Part, System};
use crate::display::sentence::sentence;
use crate::inbox::subscription::Subscription;
use crate::input::time::moment;
use crate::input::values::{Span, SpanOrOff};
use crate::model::check::Check;
use crate::model::moment::Moment;
use crate::model::warning::Warning;
use crate::options::database::consumer_login;
use crate::options::dispatch::WarningArgs;
use crate::reconcile::Scope;
use crate::reconcile::pair::{DeclaredPair, Pair};
use crate::reconcile::progress::SHORT_INTERVAL;
use crate::runtime::reconciler::Reconciler;
use crate::store::Login;
use crate::transport::Kind;

/// How a service reconciles its outbox with its consumers. Only the file has these keys.
#[derive(Args, Debug)]
pub(crate) struct ScheduleArgs {
    /// Let the service compare all of its outbox with each of its inboxes at this interval
    #[arg(long = "reconcile-every", value_name = "DURATION", value_parser = Span::positive)]
    pub(crate) every: Option<Span>,
    /// In between, compare the recently sent and the missing messages at this interval; `off` disables that
    #[arg(long = "reconcile-short-every", value_name = "DURATION", value_parser = SpanOrOff::positive)]
    #[arg(default_value_t = SpanOrOff(Some(SHORT_INTERVAL)))]
    short_every: SpanOrOff,
    /// Reconcile only messages created since this time or within this duration
    #[arg(long = "reconcile-since", value_name = "TIME|DURATION", value_parser = moment)]
    pub(crate) since: Option<Moment>,
    /// A message is missing only if it was sent longer ago than this
    #[arg(long = "reconcile-older-than", value_name = "DURATION", value_parser = Span::any)]
    #[arg(default_value_t = Span(Scope::default().older_than))]
    pub(crate) older_than: Span,
}

impl Link<'_> {
    /// `None` if the outbox has no schedule.
    pub(crate) fn reconciler(&self, system: &System) -> anyhow::Result<Option<Reconciler>> {
        let ScheduleArgs { every: Some(every), short_every, since, older_than } = self.outbox.options()? else {
            return Ok(None);
        };
        let pair = self.pair(system, Scope { since, older_than: older_than.0, ..Scope::default() }, false)?;
        Ok(Some(Reconciler { pair, full_every: every.0, short_every: short_every.0 }))
    }

    /// What `scope` leaves open comes from the file. `is_filtered`: the user's own selection may match nothing.
    pub(crate) fn pair(&self, system: &System, mut scope: Scope, is_filtered: bool) -> anyhow::Result<Pair> {
        let Self { outbox, inbox, .. } = self;
        let mut routed_types = BTreeSet::new();
        if scope.aggregate_types.is_empty() {
            routed_types.extend(self.aggregate_types.iter().cloned());
            scope.aggregate_types.clone_from(&routed_types);
        }
        if scope.source.is_none() {
            scope.source = outbox.setting("source")?.map(str::to_owned);
        }

        let producer = outbox.database.login()?;
        let consumer = match consumer_login(&inbox.database) {
            // A service starts without its consumer's URL. Its comparisons then fail, which raises an alert.
            Err(error) if system.database.is_in_application() => {
                let problem = sentence(&error);
                Login::new(move || Err(problem.clone().into()))
            }
            login => login?,
        };

        let producers = system.links().iter().filter(|other| other.inbox.name() == inbox.name()).count();
        let declared = DeclaredPair {
            outbox: outbox.name(),
            inbox: inbox.name(),
            routes: self.described(),
            routed_types,
            is_filtered,
            is_only_producer: producers == 1,
            event_types: Some((Subscription::new(inbox.event_types()), discarding_problem(inbox))),
        };
        let consumer_setting = inbox.database.url_variable().to_owned();
        Ok(Pair { producer, consumer, consumer_setting, scope, declared: Some(declared) })
    }
}

/// The error for an inbox whose stored list lacks event types of the file.
pub(super) fn discarding_problem(inbox: &Part) -> String {
    let locator = inbox.database.locator();
    format!(
        "{} discards event types that the file wants: run {}, and then {}",
        inbox.name(),
        locator.command("migrate"),
        locator.command("reconcile")
    )
}

/// Warns of each selected consumer behind SQS or SNS that no schedule compares.
pub(crate) fn uncompared(system: &System) -> Vec<Check> {
    [unscheduled(system), unfed_queues(system)].concat()
}

fn is_ignored(part: &Part) -> bool {
    part.options::<WarningArgs>().is_ok_and(|args| args.ignored().contains(&Warning::Reconciliation))
}

/// Warns of each queue that no outbox of the file feeds. Delivery needs no such link, but a reconciliation does.
pub(crate) fn unfed_queues(system: &System) -> Vec<Check> {
    // A variable that is not set hides the kind.
    let is_queue_or_topic =
        |name: &str| Kind::of(name).map_or(name.starts_with("${"), |kind| kind.traits().needs_reconciliation);
    let senders: Vec<_> = system.outboxes().filter(|outbox| outbox.destinations().any(is_queue_or_topic)).collect();
    if senders.is_empty() {
        return Vec::new();
    }
    let destinations: BTreeSet<_> = senders.iter().flat_map(|outbox| outbox.destinations()).collect();

    // The producer runs the schedule, so it is told too.
    let warns_of_all = senders.iter().any(|outbox| outbox.is_selected && !is_ignored(outbox));
    let inboxes = system.inboxes().filter(|inbox| (warns_of_all || inbox.is_selected) && !is_ignored(inbox));

    let mut checks = Vec::new();
    for inbox in inboxes {
        for queue in inbox.inbox.iter().flat_map(|it| it.unfed_queues(&destinations)) {
            checks.push(Warning::Reconciliation.check(&format!(
                "{} reads {queue}, which no outbox of the file is known to feed, so nothing reconciles it, and a \
                 message that is lost there goes unnoticed: name its topic in the inbox's `subscribed-to`, or spell \
                 the queue as its route does, with the same variables set",
                inbox.name()
            )));
        }
    }
    checks
}

/// Warns of each selected way through SQS or SNS that has no schedule.
fn unscheduled(system: &System) -> Vec<Check> {
    // A variable that is not set hides the kind. An inbox that names it too reads a queue.
    let is_queue_or_topic = |name: &&str| Kind::of(name).is_none_or(|kind| kind.traits().needs_reconciliation);

    let mut links = system.links();
    links.retain(|Link { outbox, inbox, destinations, .. }| {
        (outbox.is_selected || inbox.is_selected)
            && destinations.iter().any(is_queue_or_topic)
            && !outbox.has_setting("reconcile-every")
            && !is_ignored(outbox)
            && !is_ignored(inbox)
    });

    let warning = |Link { outbox, inbox, .. }: &Link<'_>| {
        Warning::Reconciliation.check(&format!(
            "{} sends to {} through SQS or SNS, and no reconciliation is scheduled, so a message that is lost there \
             goes unnoticed: set `reconcile-every = \"1d\"` for service {}",
            outbox.name(),
            inbox.name(),
            outbox.service
        ))
    };
    links.iter().map(warning).collect()
}

/// Warns of each schedule of a selected outbox that could not compare, with this process's variables.
#[cfg(feature = "cli")]
pub(crate) async fn check_schedules(system: &System) -> Vec<Check> {
    let mut checks = Vec::new();
    for link in system.links().iter().filter(|link| link.outbox.is_selected) {
        let starting = async {
            let Some(Reconciler { pair, .. }) = link.reconciler(system)? else { return anyhow::Ok(()) };
            let stores = pair.connect().await?;
            let started = pair.start(&stores).await;
            stores.close().await;
            Ok(started.map(drop)?)
        };

        if let Err(error) = Box::pin(starting).await {
            let (outbox, inbox) = (link.outbox.name(), link.inbox.name());
            let finding = format!("{outbox} cannot be reconciled with {inbox} from here: {}", sentence(&error));
            checks.push(Check::new("schedule", crate::model::check::State::Warning, finding));
        }
    }
    checks
}
