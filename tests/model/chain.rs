//! A model of replays along a chain (P11): orders, billing, ledger and reports.
//!
//! Orders has sent two messages of one aggregate. For the first, billing enqueues two equal messages.
//! For the second it enqueues one, whose contents can differ each time. The ledger enqueues one for
//! each. Billing and the ledger can each be restored to any earlier state, and are then backfilled.

use stateright::{Checker as _, HasDiscoveries, Model, Property};

const BILLING: usize = 0;
const LEDGER: usize = 1;
const REPORTS: usize = 2;

/// The orders of the messages that the ledger and reports must apply.
const EXPECTED: [u8; 3] = [0, 0, 1];

const ONCE: &str = "nothing is applied twice or out of order";
const COMPLETE: &str = "nothing is lost";
const NO_FALSE_GATE: &str = "an equal replay needs no operator";
const CHANGE_IS_SEEN: &str = "a changed replay is not dropped";

/// A rule of `outbox_apply` or `outbox_classify_replay`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    DropsEqualReplay,
    GatesChangedReplay,
    ComparesContents,
    /// Messages of one handling are never replays of each other.
    TellsHandlingsApart,
    /// An original accounts for only one message of a handling.
    CountsEqualMessages,
    /// A cause that has a cause itself is known by that, and not by its id.
    KeepsFirstIdentity,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Message {
    id: u8,
    /// The fields of the header `outbox-cause`. The key is empty without a cause.
    key: Vec<u8>,
    place: u8,
    handling: u8,
    contents: u8,
    /// Only for the promises: the message of orders from which it descends.
    order: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Status {
    Waiting,
    /// With what its handler enqueued.
    Applied(Vec<Message>),
    Gated,
    Skipped,
    /// With the position of its original.
    Dropped(usize),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Service {
    inbox: Vec<(Message, Status)>,
    /// A restore does not take it back, since ids follow the clock.
    clock: u8,
    is_restored: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    services: [Service; 3],
    has_changed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// A send or a backfill of the oldest message whose id the inbox lacks.
    Receive {
        at: usize,
    },
    Apply {
        at: usize,
        changes: bool,
    },
    Skip {
        at: usize,
    },
    Restore {
        at: usize,
        received: usize,
        finished: usize,
    },
}

impl Service {
    fn head(&self) -> Option<usize> {
        self.inbox.iter().position(|(_, status)| matches!(status, Status::Waiting | Status::Gated))
    }

    fn applied(&self) -> Vec<u8> {
        self.inbox.iter().filter(|(_, status)| matches!(status, Status::Applied(_))).map(|(it, _)| it.order).collect()
    }
}

impl State {
    fn unreceived(&self, at: usize) -> Option<Message> {
        let order = |id| Message { id, key: Vec::new(), place: 0, handling: 0, contents: 0, order: id };
        let enqueued = |(_, status): &(Message, Status)| match status {
            Status::Applied(messages) => messages.clone(),
            _ => Vec::new(),
        };
        let outbox: Vec<_> = match at {
            BILLING => vec![order(0), order(1)],
            _ => self.services[at - 1].inbox.iter().flat_map(enqueued).collect(),
        };
        outbox.into_iter().find(|message| self.services[at].inbox.iter().all(|(known, _)| known.id != message.id))
    }

    fn is_at_rest(&self) -> bool {
        (BILLING..=REPORTS).all(|at| self.unreceived(at).is_none() && self.services[at].head().is_none())
    }

    fn records(&self) -> impl Iterator<Item = (&Service, &Message, &Status)> {
        self.services.iter().flat_map(|it| it.inbox.iter().map(move |(message, status)| (it, message, status)))
    }
}

struct Chain {
    without: Option<Rule>,
}

impl Chain {
    fn has(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    /// `outbox_classify_replay`
    fn verdict(&self, inbox: &[(Message, Status)], new: &Message) -> Status {
        let others = || {
            inbox.iter().enumerate().filter(|(_, (known, status))| {
                !new.key.is_empty()
                    && known.key == new.key
                    && !matches!(status, Status::Dropped(_))
                    && (known.handling != new.handling || !self.has(Rule::TellsHandlingsApart))
            })
        };
        let is_taken = |original| {
            self.has(Rule::CountsEqualMessages)
                && inbox.iter().any(|(it, status)| it.handling == new.handling && *status == Status::Dropped(original))
        };
        let is_equal = |known: &Message| known.contents == new.contents || !self.has(Rule::ComparesContents);
        match others().find(|(at, (known, _))| is_equal(known) && !is_taken(*at)) {
            Some((original, _)) if self.has(Rule::DropsEqualReplay) => Status::Dropped(original),
            _ if self.has(Rule::GatesChangedReplay) && others().any(|(_, (known, _))| known.place == new.place) => {
                Status::Gated
            }
            _ => Status::Waiting,
        }
    }

    /// `outbox_apply`, the handler, and the trigger `outbox_record_cause`.
    fn apply(&self, service: &mut Service, at: usize, changes: bool) -> Option<()> {
        let head = service.head()?;
        let cause = service.inbox[head].0.clone();
        let is_by_cause = !cause.key.is_empty() && self.has(Rule::KeepsFirstIdentity);
        let key = if is_by_cause { [&cause.key[..], &[cause.place]].concat() } else { vec![cause.id] };
        let count = match (at, cause.order) {
            (BILLING, 0) => 2,
            (REPORTS, _) => 0,
            _ => 1,
        };
        let (handling, contents) = (service.clock, cause.contents + u8::from(changes));
        let effect = |place| Message { id: handling + place, key: key.clone(), place, handling, contents, ..cause };
        service.inbox[head].1 = Status::Applied((1..=count).map(effect).collect());
        service.clock += count;
        Some(())
    }
}

impl Model for Chain {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        for (at, service) in state.services.iter().enumerate() {
            steps.push(Step::Receive { at });
            match service.head().map(|head| &service.inbox[head]) {
                Some((_, Status::Gated)) => steps.push(Step::Skip { at }),
                Some((message, _)) => {
                    steps.push(Step::Apply { at, changes: false });
                    let may_change = at == BILLING && message.order == 1 && service.is_restored;
                    steps.extend(may_change.then_some(Step::Apply { at, changes: true }));
                }
                None => {}
            }
            if at != REPORTS && !service.is_restored {
                for received in 0..=service.inbox.len() {
                    steps.extend((0..=received).map(|finished| Step::Restore { at, received, finished }));
                }
            }
        }
    }

    fn next_state(&self, before: &State, step: Step) -> Option<State> {
        let mut state = before.clone();
        match step {
            Step::Receive { at } => {
                let message = before.unreceived(at)?;
                let status = self.verdict(&before.services[at].inbox, &message);
                state.services[at].inbox.push((message, status));
            }
            Step::Apply { at, changes } => {
                self.apply(&mut state.services[at], at, changes)?;
                state.has_changed |= changes;
            }
            Step::Skip { at } => state.services[at].inbox[before.services[at].head()?].1 = Status::Skipped,
            Step::Restore { at, received, finished } => {
                let service = &mut state.services[at];
                service.is_restored = true;
                service.inbox.truncate(received);
                for (_, status) in &mut service.inbox[finished..] {
                    match status {
                        Status::Applied(_) => *status = Status::Waiting,
                        Status::Skipped => *status = Status::Gated,
                        _ => {}
                    }
                }
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONCE, |_, state: &State| {
                [LEDGER, REPORTS].iter().all(|at| EXPECTED.starts_with(&state.services[*at].applied()))
            }),
            Property::always(COMPLETE, |_, state: &State| {
                !state.is_at_rest() || [LEDGER, REPORTS].iter().all(|at| state.services[*at].applied() == EXPECTED)
            }),
            Property::always(NO_FALSE_GATE, |_, state: &State| {
                state.has_changed || state.records().all(|(_, _, status)| *status != Status::Gated)
            }),
            Property::always(CHANGE_IS_SEEN, |_, state: &State| {
                state.records().all(|(service, message, status)| match status {
                    Status::Dropped(original) => service.inbox[*original].0.contents == message.contents,
                    _ => true,
                })
            }),
        ]
    }
}

// P11
#[test]
fn a_chain_applies_each_message_once() {
    let checker = Chain { without: None }.checker().spawn_bfs().join();
    println!("{} states", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
fn each_rule_of_a_replay_is_needed() {
    for (rule, promise) in [
        (Rule::DropsEqualReplay, NO_FALSE_GATE),
        (Rule::GatesChangedReplay, ONCE),
        (Rule::ComparesContents, CHANGE_IS_SEEN),
        (Rule::TellsHandlingsApart, COMPLETE),
        (Rule::CountsEqualMessages, COMPLETE),
        (Rule::KeepsFirstIdentity, ONCE),
    ] {
        let checker = Chain { without: Some(rule) }.checker().finish_when(HasDiscoveries::AnyOf([promise].into()));
        assert!(checker.spawn_bfs().join().discovery(promise).is_some(), "without {rule:?}, still {promise}");
    }
}
