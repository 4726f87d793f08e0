//! The differences between the program and a Rust service.
//!
//! | | the program | a service |
//! |---|---|---|
//! | a database that cannot be used | waits for it | fails |
//! | a destination that has never responded | is not ready | stays ready, since that also gates its API |
//! | a queue that it cannot read | is not ready | stays ready, for the same reason |
//! | a remedy | names an option | names a method, where a start can fail |

use std::collections::BTreeSet;

use tracing::warn;

use crate::display::sentence::safe;
use crate::display::suggestion::completed;
use crate::model::check::{Check, State};
use crate::transport::routing::Route;

/// How to deploy the first `handle_own` of a service that sends all types to one destination.
pub(crate) const FIRST_HANDLE_OWN: &str = "first deploy a release with a `route` for each type in place of `send_to`, and \
                                           then one that adds `handle_own`";

/// The kind of process that a part runs in.
#[derive(Clone, Debug)]
pub(crate) enum Host {
    Program,
    Service(ServicePart),
}

/// What a Rust service says of its outbox or its inbox.
#[derive(Clone, Debug)]
pub(crate) struct ServicePart {
    pub(crate) service: String,
    pub(crate) schema: String,
    pub(crate) is_inbox: bool,
    /// The aggregate types of an outbox that go to the service's own functions.
    pub(crate) own_types: Vec<String>,
    /// The event types that reach a function through an inbox, without their versions.
    pub(crate) handled_types: BTreeSet<String>,
    pub(crate) ignored_types: Vec<String>,
    pub(crate) may_share_inbox: bool,
    /// Its builder schedules a reconciliation, or it leaves that to `outbox.toml`.
    pub(crate) has_own_schedules: bool,
}

impl ServicePart {
    /// `SERVICE.SCHEMA`
    pub(crate) fn name(&self) -> String {
        format!("{}.{}", self.service, self.schema)
    }
}

impl Host {
    pub(crate) const fn service(&self) -> Option<&ServicePart> {
        match self {
            Self::Program => None,
            Self::Service(part) => Some(part),
        }
    }

    /// Logs the checks that did not pass.
    pub(crate) fn warn_of(&self, checks: &[Check]) {
        for Check { name: check, subject, state, finding } in checks.iter().filter(|check| check.state != State::Ok) {
            let (queue, finding) = (subject.as_deref(), safe(finding));
            match self {
                Self::Program => warn!(queue, check, %state, "{}", completed(finding)),
                Self::Service(part) => {
                    warn!(
                        outbox = part.name(),
                        queue, check, finding, "a check at the service's startup has a finding"
                    );
                }
            }
        }
    }

    /// The refusal of a route for an aggregate type that requires `outbox_apply` (P10).
    pub(crate) fn diverted_type(&self, name: &str, route: &Route) -> Check {
        let remedy = match (self, &route.aggregate_type) {
            (Self::Program, _) => {
                "route it to its handler (webhook:URL), or first migrate with --waive-apply-for".to_owned()
            }
            (Self::Service(_), None) => format!(
                "{FIRST_HANDLE_OWN}. To go back to `send_to`, first run `outbox migrate --waive-apply-for NAME`"
            ),
            (Self::Service(_), Some(_)) => {
                "use `handle_own` for it, or first run `outbox migrate --waive-apply-for NAME`".to_owned()
            }
        };
        let destination = route.destination.label();
        Check::problem(
            "routes",
            &format!("aggregate type `{name}` requires outbox_apply, so it cannot go to {destination}: {remedy}"),
        )
    }

    pub(super) fn excessive_min_concurrency(&self, min_concurrency: u32, concurrency: u32) -> Check {
        let [lower, upper] = match self {
            Self::Program => ["--min-concurrency", "--concurrency"],
            Self::Service(_) => ["`min_concurrency`", "`concurrency`"],
        };
        let finding =
            format!("{lower} {min_concurrency} exceeds {upper} {concurrency}: lower the first, or raise the second");
        Check::problem("concurrency", &finding)
    }

    /// The warning of such a type that goes nowhere.
    pub(super) fn unhandled_type(&self, name: &str) -> String {
        let remedy = match self {
            Self::Program => "route it to webhook:URL, or use --embedded-handler",
            Self::Service(_) => "unless another process has one, its messages wait until you add `handle_own`",
        };
        format!("aggregate type `{name}` has no handler here: {remedy}")
    }
}
