//! Released names that only forward to a feature. Nothing in the crate uses them.
//!
//! The module named after each of these re-exports it, so that the released path resolves.

mod census;
mod methods;
mod superseded;

pub(crate) mod root {
    #[doc(hidden)]
    pub use crate::{
        model::{backoff, check, fingerprint, outcome},
        telemetry::metrics,
    };

    /// Schema migrations, version checks and database roles.
    pub mod migrate {
        #[doc(hidden)]
        pub use crate::schema::Script;
        #[doc(inline)]
        pub use crate::schema::{
            InvalidRolePrefix, MigrateError, Migrated, POSTGRES_VERSIONS, RolePrefix, RolesError, SchemaError, check,
            create_consumer, grant_roles, guard_inserts, known_version, run,
        };

        #[doc(hidden)]
        pub mod adopt {
            pub use crate::adopt::*;
        }
    }
}

pub(crate) mod dispatcher {
    #[doc(hidden)]
    pub use crate::{dispatcher::claim::cursor::Cursor, routes::agreement::check_route_conflicts};
}

pub(crate) mod operator {
    #[doc(hidden)]
    pub use crate::operator::json::check as check_json;

    /// Sends done messages again: the code behind `outbox resend`.
    ///
    /// 1. Fill a [`Draft`](resend::Draft), and show its [`Preview`](resend::Preview).
    /// 2. [`Draft::start`](resend::Draft::start) audits it and returns its id.
    /// 3. [`Run::acquire`](resend::Run::acquire) leases it, also after an interruption. Call
    ///    [`Run::publish`](resend::Run::publish) or [`Run::copy`](resend::Run::copy),
    ///    according to its [`Purpose`](resend::Purpose).
    ///
    /// [`cancel`](resend::cancel) ends it from any process.
    pub mod resend {
        #[doc(inline)]
        pub use crate::resend::*;
    }
}

pub(crate) mod publisher {
    /// Superseded by `publisher::Limits`.
    #[doc(hidden)]
    pub mod batch {
        pub use crate::publisher::Limits;
    }
}

pub(crate) mod store {
    #[doc(hidden)]
    pub use {
        super::census::{Cause, CountedGate},
        super::superseded::{Finalize, Release},
        crate::consumer::marks::Marks,
        crate::dispatcher::claim::request::{Claim, ClaimRequest, Extension, Look, QueueOf, Window},
        crate::dispatcher::finalizer::statements::Finalized,
        crate::dispatcher::tasks::bounds::Survey,
        crate::dispatcher::tasks::inversions::Inversions,
        crate::dispatcher::tasks::listener::{Listener, News},
        crate::dispatcher::tasks::parking::{Parked, Swept},
        crate::dispatcher::tasks::purge::Purged,
        crate::inbox::Receipt,
        crate::inspect::history::{History, HistoryPart, PassedOver},
        crate::inspect::lookup::Access,
        crate::inspect::sample::{PastSample, Sample},
        crate::inspect::show::{Contents, Original, Row},
        crate::inspect::stats::{AttemptsCount, Failing, Left, Stats, StatusCount},
        crate::inspect::surroundings::Surroundings,
        crate::inspect::verify::found::{
            Finding, Found, FoundOfAKind, QueueChange, QueueChanges, Verification, Verified,
        },
        crate::operator::recover::{Recovered, Untried},
        crate::resend::records::Resent,
        crate::routes::lease::RouteConflict,
        crate::routes::{InTrouble, WaitsForRoute},
        crate::schema::source::{NewSource, SourceError},
    };
    #[doc(inline)]
    pub use {
        crate::inbox::Received,
        crate::inspect::audit::{Answered, AuditFilter},
        crate::inspect::gates::{Gate, GateFilter, GateGroup, GateOrder},
        crate::inspect::show::{Head, HeldBy},
        crate::model::target::{Death, HoldKind},
        crate::operator::hold::{Hold, HoldError},
        crate::operator::repair::Repair,
        crate::operator::resolution::{Answer, AnswerError, NewContents, Overtaken, Replaced},
        crate::resend::records::Resend,
    };
}
