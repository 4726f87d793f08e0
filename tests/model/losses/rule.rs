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
    /// A wait ends when the aggregate lacks nothing, and not with the first late message.
    PlacesWhenComplete,
    /// The successors move behind the late messages.
    MovesSuccessors,
    /// A repair tells the inbox which awaited messages it leaves out.
    RepairExcludes,
    /// It does so after it has stored the others.
    RepairExcludesLast,
    /// It excludes no message that was sent after its comparison, which can hide a lost one.
    RepairExcludesOnlyCompared,
    /// It takes nothing behind a message that is still to be sent, because what it stores has no link.
    RepairStopsAtUnsent,
}
