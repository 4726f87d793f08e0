//! What the file says about reconciling an outbox with its inboxes.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};
use clap::Args;

use super::{Link, Part, System};
use crate::config::input::time::moment;
use crate::config::input::values::{Span, SpanOrOff};
use crate::config::options::database::consumer_login;
use crate::config::options::dispatch::WarningArgs;
use crate::display::sentence::sentence;
use crate::inbox::subscription::Subscription;
use crate::model::check::Check;
use crate::model::moment::Moment;
use crate::model::warning::Warning;
use crate::repair::reconcile::Scope;
use crate::repair::reconcile::pair::{DeclaredPair, Pair};
use crate::repair::reconcile::progress::{FULL_INTERVAL, SHORT_INTERVAL};
use crate::runtime::reconciler::Reconciler;
use crate::store::Login;
use crate::transport::Kind;

/// How a service reconciles its outbox with its consumers. Only the file has these keys.
#[derive(Args, Debug)]
pub(crate) struct ScheduleArgs {
    /// Let the service compare all of its outbox with each of its inboxes at this interval [default: 1d for an
    /// inbox behind SQS or SNS, from the first run on]
    #[arg(long = "reconcile-every", value_name = "DURATION", value_parser = Span::positive)]
    pub(crate) every: Option<Span>,
    /// In between, compare the recently sent and the missing messages at this interval; `off` disables that
    #[arg(long = "reconcile-short-every", value_name = "DURATION", value_parser = SpanOrOff::positive)]
    #[arg(default_value_t = SpanOrOff(Some(SHORT_INTERVAL)))]
    pub(crate) short_every: SpanOrOff,
    /// Reconcile only messages created since this time or within this duration
    #[arg(long = "reconcile-since", value_name = "TIME|DURATION", value_parser = moment)]
    pub(crate) since: Option<Moment>,
    /// A message is missing only if it was sent longer ago than this
    #[arg(long = "reconcile-older-than", value_name = "DURATION", value_parser = Span::any)]
    #[arg(default_value_t = Span(Scope::default().older_than))]
    pub(crate) older_than: Span,
}

/// Why an outbox is compared with an inbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scheduling {
    /// The outbox has `reconcile-every`.
    Explicit,
    /// Nothing else shows that SQS or SNS has lost an aggregate's last message. Nobody has asked for this schedule,
    /// so whatever it lacks must not fail a migration.
    Default,
}

impl Link<'_> {
    /// `None` if no schedule compares the two.
    pub(crate) fn scheduling(&self) -> Option<Scheduling> {
        if self.outbox.has_setting("reconcile-every") {
            return Some(Scheduling::Explicit);
        }
        let can_lose = self.destinations.iter().copied().any(is_queue_or_topic);
        (can_lose && !is_ignored(self.outbox)).then_some(Scheduling::Default)
    }

    /// `None` if no schedule compares the two.
    pub(crate) fn reconciler(&self, system: &System) -> anyhow::Result<Option<Reconciler>> {
        let Some(scheduling) = self.scheduling() else { return Ok(None) };
        let ScheduleArgs { every, short_every, since, older_than } = self.outbox.options()?;

        // Delivery needs no URL of the consumer. Without one, the comparisons fail, which raises an alert.
        let database = &self.inbox.database;
        let (consumer, missing_variable) = match consumer_login(database) {
            Ok(login) => (login, None),
            Err(error) => {
                let problem = sentence(&error);
                let login = database.login_by_url().unwrap_or_else(|_| Login::new(move || Err(problem.clone().into())));
                (login, Some(database.url_variable().to_owned()))
            }
        };

        let scope = Scope { since, older_than: older_than.0, ..Scope::default() };
        Ok(Some(Reconciler {
            pair: self.pair_with(consumer, system, scope, false)?,
            full_every: every.map_or(FULL_INTERVAL, |every| every.0),
            short_every: short_every.0,
            is_default: scheduling == Scheduling::Default,
            missing_variable,
        }))
    }

    /// The outbox's `reconcile-since`, if it is a time. A duration only saves a schedule work.
    pub(crate) fn fixed_start(&self) -> anyhow::Result<Option<DateTime<Utc>>> {
        match self.outbox.setting("reconcile-since")?.map(moment) {
            Some(Ok(Moment::At(time))) => Ok(Some(time)),
            Some(Err(problem)) => anyhow::bail!("`reconcile-since` of {}: {problem}", self.outbox.name()),
            Some(Ok(Moment::Ago(_))) | None => Ok(None),
        }
    }

    /// What `scope` leaves open comes from the file. `is_filtered`: the user's own selection may match nothing.
    #[cfg(feature = "cli")]
    pub(crate) fn pair(&self, system: &System, scope: Scope, is_filtered: bool) -> anyhow::Result<Pair> {
        // If both URLs are missing, the error names the producer's.
        self.outbox.database.login()?;
        self.pair_with(consumer_login(&self.inbox.database)?, system, scope, is_filtered)
    }

    fn pair_with(&self, consumer: Login, system: &System, mut scope: Scope, is_filtered: bool) -> anyhow::Result<Pair> {
        let Self { outbox, inbox, .. } = self;
        let mut routed_types = BTreeSet::new();
        if scope.aggregate_types.is_empty() {
            routed_types.extend(self.aggregate_types.iter().cloned());
            scope.aggregate_types.clone_from(&routed_types);
        }
        if scope.source.is_none() {
            scope.source = outbox.setting("source")?.map(str::to_owned);
        }

        scope.excluded_before = self.fixed_start()?;

        let producer = outbox.database.login()?;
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

/// A variable that is not set hides the kind.
fn is_queue_or_topic(name: &str) -> bool {
    Kind::of(name).map_or(name.contains("${"), |kind| kind.traits().needs_reconciliation)
}

fn is_ignored(part: &Part) -> bool {
    part.options::<WarningArgs>().is_ok_and(|args| args.ignored().contains(&Warning::Reconciliation))
}

/// Warns of each queue that no outbox of the file feeds. Delivery needs no such link, but a reconciliation does.
pub(crate) fn unfed_queues(system: &System) -> Vec<Check> {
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
                 the queue as its route does, with the same variables set. While a route moves from one queue to \
                 another, this needs no action",
                inbox.name()
            )));
        }
    }
    checks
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
