//! Released names that the documentation no longer shows. Nothing in the crate uses them.
//!
//! The module named after each of these re-exports it, so that the released path resolves.
#![expect(deprecated, reason = "it defines them")]

mod census;
mod methods;
mod superseded;

pub(crate) mod root {
    #[doc(hidden)]
    pub use crate::{
        model::{backoff, check, fingerprint, outcome},
        telemetry::metrics,
    };
}

pub(crate) mod dispatcher {
    #[doc(hidden)]
    pub use {crate::dispatcher::claim::cursor::Cursor, crate::registry::agreement::check_route_conflicts};
}

pub(crate) mod operator {
    #[doc(hidden)]
    pub use crate::validation::json::check as check_json;
}

pub(crate) mod publisher {
    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `publisher::Limits`")]
    pub mod batch {
        pub use crate::publisher::Limits;
    }
}

pub(crate) mod store {
    #[doc(hidden)]
    pub use {
        super::census::{Cause, CountedGate},
        super::superseded::{Finalize, Release},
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
        crate::registry::lease::RouteConflict,
        crate::registry::{InTrouble, WaitsForRoute},
        crate::resend::records::Resent,
        crate::schema::source::{NewSource, SourceError},
        crate::without_inbox::marks::Marks,
    };
}
