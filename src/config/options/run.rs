//! The options of `run` and `receive`.

use clap::Args;

use super::database::DatabaseArgs;
use super::dispatch::DispatchArgs;
use super::kafka::SubscriptionArgs;
use super::routing::RoutingArgs;
use super::usage::BadUsage;
use crate::config::input::values::Span;
use crate::inbox::receiving::VISIBILITY_TIMEOUT;
use crate::model::listen::Listen;
use crate::runtime::setup::{Queues, Setup};

/// Not `OUTBOX_QUEUE_URL`: a service that also has an outbox would consume its own outgoing queue.
pub(crate) const QUEUE_VARIABLE: &str = "OUTBOX_RECEIVE_QUEUE_URL";

/// How to run a dispatcher.
#[derive(Args, Debug)]
pub(crate) struct RunArgs {
    /// Exit once no messages are due
    #[arg(long)]
    drain: bool,
    /// With --drain, fail if any message is dead, waiting for a retry, or owed to an inbox
    #[arg(long, requires = "drain")]
    fail_if_left: bool,
    /// Address that serves /metrics, /healthz and /readyz; `off` disables them
    #[arg(
        long,
        env = "OUTBOX_LISTEN",
        hide_env_values = true,
        value_name = "ADDRESS:PORT",
        default_value = "127.0.0.1:9464"
    )]
    listen: Listen,
    #[command(flatten)]
    dispatch: DispatchArgs,
}

/// One outbox or inbox, and how a process runs it.
#[derive(Clone)]
pub(crate) struct Job {
    pub(crate) setup: Setup,
    pub(crate) listen: Listen,
    pub(crate) drain: bool,
    pub(crate) fail_if_left: bool,
}

impl RunArgs {
    pub(crate) const fn routing(&mut self) -> &mut RoutingArgs {
        &mut self.dispatch.routing
    }

    pub(crate) fn job(self, database: &DatabaseArgs) -> Job {
        let Self { drain, fail_if_left, listen, dispatch } = self;
        Job { setup: dispatch.read(database), listen, drain, fail_if_left }
    }
}

/// The options of `run`, except that the queue is read.
#[derive(Args, Debug)]
#[command(mut_arg("queue_url", |queue| queue
    .env(QUEUE_VARIABLE)
    .visible_alias(None::<&'static str>)
    .help_heading("Receiving")
    .action(clap::ArgAction::Append)
    .help("Receive from this SQS queue URL; repeatable or comma-separated")))]
#[command(mut_arg("route", |route| route
    .help("Route an aggregate type to webhook:URL; repeatable or comma-separated")))]
#[command(mut_arg("debezium", |debezium| debezium.hide(true)))]
#[command(mut_arg("sns_safe_attributes", |safe| safe.hide(true)))]
#[command(mut_arg("drain", |drain| drain.help("Empty the queue, then dispatch until no messages are due, and exit")))]
#[command(mut_arg("fail_if_left", |fail| fail
    .help("With --drain, fail if any message is dead, waiting for a retry, or delayed in the queue")))]
pub(crate) struct ReceiveArgs {
    /// How long SQS hides a received message, 1s to 12h; it covers storing the message, not handling it
    #[arg(long, env = "OUTBOX_VISIBILITY_TIMEOUT", hide_env_values = true, value_name = "DURATION")]
    #[arg(value_parser = Span::positive, default_value_t = Span(VISIBILITY_TIMEOUT))]
    #[arg(help_heading = "Receiving", allow_hyphen_values = true)]
    visibility_timeout: Span,
    /// With --fail-if-left, keep receiving this long after the queue first looks empty, since its counts can lag
    /// [default: 1m at AWS, 0s at other endpoints]
    #[arg(long, requires = "fail_if_left", value_name = "DURATION", value_parser = Span::any)]
    #[arg(help_heading = "Receiving", allow_hyphen_values = true)]
    counter_lag: Option<Span>,
    #[command(flatten)]
    run: RunArgs,
    #[command(flatten)]
    topics: SubscriptionArgs,
}

impl ReceiveArgs {
    pub(crate) const fn routing(&mut self) -> &mut RoutingArgs {
        self.run.routing()
    }

    /// Fills an inbox and dispatches it.
    pub(crate) fn job(mut self, database: &DatabaseArgs) -> Result<Job, BadUsage> {
        let queues = Queues {
            visibility_timeout: self.visibility_timeout.0,
            confirms_empty: self.run.fail_if_left,
            counter_lag: self.counter_lag.map(|lag| lag.0),
            ..Queues::new(Vec::new())
        };
        self.run.dispatch.receive(queues, self.topics.subscription())?;
        Ok(self.run.job(database))
    }
}
