//! The rules that keep P12. The model can be run without one of them.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// A request writes its debts before it returns, and does not leave them to the finalize.
    DebtsPrecedeNextRequest,
    /// The commit of debts waits for the disk.
    DebtsAreFlushed,
    /// A lane ends if a debt cannot be written because its inbox has been forgotten.
    DebtsNeedRecord,
    /// A claim reports whether an inbox is behind.
    ClaimReportsDebts,
    /// A claim reports whether an inbox is held.
    ClaimReportsHolds,
    /// A dispatcher raises its flag when it has written debts.
    OwnDebtsRaiseFlag,
    /// A claim that began before the flag was last raised does not lower it.
    OlderClaimKeepsFlag,
    /// A route to one inbox obeys the flag too, since that inbox can have debts from a wider route.
    LoneInboxObeysFlag,
    /// A live request pays the lower debts of its aggregate before it stores its message.
    RequestPaysFirst,
    RequestSkipsUnlisted,
    RequestSkipsHeld,

    /// Listing makes debts of the messages that are processing.
    ListsClaims,
    /// It does so with every page, since a finalize can commit behind its cursor.
    EveryPageListsClaims,
    /// The listing statement requires that the inbox is on the route. Its caller may be stale.
    ListsOnlyRouted,
    PayerAwaitsListing,
    PayerSkipsHeld,
    /// A debt is not paid while a lower message is unfinished, even if that one is not owed.
    PayerAwaitsLowerMessages,
    /// A debt whose message no longer exists is deleted.
    DropsOrphanedDebts,
    /// A probe closes the circuit breaker, even if no debt can be paid yet.
    ProbeClearsTrouble,
    /// `behind_since` is cleared under the row lock that a writer of debts takes.
    ClearsUnderLock,

    /// On another server than that of its claim, a success is not written, and the message is released.
    FinalizeChecksServer,
    /// A flag that was lowered on another server does not count for a lane.
    FlagChecksServer,
    /// Nor does a standing that was read there.
    StandingChecksServer,
    /// Nor do debts that were read there.
    DebtsCheckServer,
    /// An inbox in the outbox's database stores only on the server that the sender has read from.
    StoreChecksServer,
    /// A debt is deleted only on the server that it was read from.
    PaymentChecksServer,

    PurgeKeepsOwed,
    PurgeKeepsUnlisted,

    /// A claim commits while its dispatcher has the route lease.
    ClaimsUnderRouteLease,
    /// A lease that conflicts with an earlier one is refused, before it changes the record.
    RefusesSecondLease,
    /// An inbox that appears on a route is owed the messages that are processing.
    JoiningOwesClaims,
    /// An inbox that leaves the route and stays recorded is behind, even without debts.
    LeavingMarksBehind,
    /// An inbox that leaves the route keeps the history that was already unlisted.
    LeavingKeepsUnlisted,

    /// An inbox is restored only after the lanes and payments from before its hold have ended.
    RestoreAwaitsSenders,
    /// A restored inbox is also owed the processing messages that it lacks.
    RestoreOwesClaims,
    /// The hold is released only after the restore has written its debts.
    HoldOutlastsRestore,
}
