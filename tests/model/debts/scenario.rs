//! The scenarios. Each allows only a few kinds of trouble, which keeps its state space small.

use super::state::{MAIL, PAYMENTS};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    Current,
    /// Its route has payments only.
    WithoutMail,
}

/// How mail comes to be recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Joins {
    /// It is declared and routed from the start.
    Before,
    /// `outbox consumer add`, with all retained messages.
    WithHistory,
    /// It appears on a leased route. If it leaves while it is not behind, an operator removes it at once.
    ByLease,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// A request that was given up on commits later.
    LateCommit,
    OtherClaims,
    SecondPayer,
    /// A dispatcher takes a new lease on the route without mail.
    LeavingRoute,
    Purge,
    Restore,
    /// Mail's inbox is in the outbox's database, so a failover takes back its stores too.
    SharedDatabase,
    // Only one of the following faults happens, and only once.
    DispatcherCrash,
    DatabaseCrash,
    /// The outbox's database goes back to any earlier state, on another server.
    Failover,
    /// A message is taken over from a dispatcher that goes on sending.
    Takeover,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Scenario {
    pub(super) messages: u8,
    /// The first has its route lease from the start. Route leases move only between unlike programs.
    pub(super) programs: &'static [Program],
    pub(super) mail_joins: Joins,
    /// The inboxes that can fail any request.
    pub(super) failing: &'static [usize],
    pub(super) events: &'static [Event],
}

/// One dispatcher's lane and flag, beside its own payer.
pub(super) const LANE: Scenario = Scenario {
    messages: 3,
    programs: &[Program::Current],
    mail_joins: Joins::Before,
    failing: &[MAIL],
    events: &[Event::LateCommit, Event::OtherClaims],
};

pub(super) const CRASH: Scenario = Scenario {
    messages: 2,
    failing: &[PAYMENTS, MAIL],
    events: &[Event::DispatcherCrash, Event::DatabaseCrash],
    ..LANE
};

pub(super) const FAILOVER: Scenario = Scenario { messages: 2, events: &[Event::Failover, Event::OtherClaims], ..LANE };

pub(super) const SHARED_FAILOVER: Scenario = Scenario { events: &[Event::Failover, Event::SharedDatabase], ..FAILOVER };

pub(super) const TWO_PAYERS: Scenario =
    Scenario { programs: &[Program::Current, Program::Current], events: &[Event::SecondPayer], ..LANE };

pub(super) const TAKEOVER: Scenario = Scenario { messages: 2, events: &[Event::Takeover, Event::Purge], ..TWO_PAYERS };

pub(super) const RESTORE: Scenario = Scenario { events: &[Event::Restore], ..LANE };

pub(super) const NEW_CONSUMER: Scenario = Scenario {
    messages: 2,
    programs: &[Program::WithoutMail, Program::Current],
    mail_joins: Joins::WithHistory,
    failing: &[],
    events: &[Event::Purge, Event::LeavingRoute],
};

/// The dispatcher with the old route goes on with a lane whose head was taken over.
pub(super) const STALE_ROUTE: Scenario = Scenario { failing: &[PAYMENTS], events: &[Event::Takeover], ..NEW_CONSUMER };

pub(super) const LEAVE_AND_RETURN: Scenario = Scenario {
    messages: 2,
    programs: &[Program::Current, Program::WithoutMail],
    mail_joins: Joins::Before,
    failing: &[MAIL],
    events: &[Event::LeavingRoute],
};

/// Mail leaves the route while payments is behind.
pub(super) const LONE_INBOX: Scenario = Scenario { failing: &[PAYMENTS], ..LEAVE_AND_RETURN };

pub(super) const UNDECLARED: Scenario = Scenario { mail_joins: Joins::ByLease, ..LEAVE_AND_RETURN };
