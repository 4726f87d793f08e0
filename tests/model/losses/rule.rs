//! The rules that keep the order after a loss. A mutation removes one.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// The inbox awaits a predecessor that it lacks.
    FollowsLink,
    /// A link names the nearest earlier message that was not skipped.
    LinkPassesSkipped,
    /// A notice tells the inbox of a skipped message that a successor may have named.
    SkipSendsNotice,
    /// A notice waits until all earlier messages are sent, since its link can name only those.
    NoticeFollowsEarlier,
    /// The inbox looks for the predecessor's own record. The mutation compares with the highest id so far.
    LooksForRecord,
    /// The predecessor of a discarded message is awaited too.
    DiscardPassesWaitOn,
    /// A discarded message counts as arrived.
    DiscardLeavesRecord,
    /// A late message starts a wait too, which lets it take its place.
    LateStopsSuccessors,
    /// A wait moves to an earlier row, as when one batch both lacks a message and brings an earlier one late.
    WaitMovesForward,
    /// A wait ends when the aggregate lacks nothing, and not with the first late message.
    PlacesWhenComplete,
    /// The successors move behind the late messages.
    MovesSuccessors,
    /// A repair tells the inbox which messages it leaves out.
    RepairExcludes,
    /// It does so after it has stored the others.
    RepairExcludesLast,
    /// It excludes no message that was sent after its comparison, which can hide a lost one.
    RepairExcludesOnlyCompared,
    /// It takes nothing behind a message that is still to be sent, because what it stores has no link.
    RepairStopsAtUnsent,
    /// It stores only on one server of the inbox, and ends when it meets another.
    StoreIsFenced,
    /// The same holds for its exclusions.
    ExclusionIsFenced,
    /// That server is the one which it has compared. The mutation takes the one of its first write.
    FenceIsOfComparison,
}
