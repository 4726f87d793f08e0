use super::*;
use crate::model::locator::UrlSource;
use crate::model::moment::Moment;
use crate::repair::reconcile::Description;

const LACKS: MessageStanding<'_> = MessageStanding::Absent { is_overtaken: false, is_owed: false, other_source: None };
const HAS: MessageStanding<'_> = MessageStanding::Received;
const BEGAN: i64 = 100;
/// The only event type whose aggregate type is not `order`.
const CARD: &str = "CardAdded";

fn at(second: i64) -> DateTime<Utc> {
    DateTime::from_timestamp(second, 0).unwrap()
}

/// Each message is a destination, an event type and a standing. They are sent a second apart, from `first`.
fn survey_from(first: i64, filter: &Filter, messages: &[(&str, &str, MessageStanding<'_>)]) -> Survey {
    let description = Description { destinations: filter.destinations.clone(), ..Description::default() };
    let mut survey = Survey::new(filter, Expectation::new(description, &[], None), Arc::default(), at(BEGAN));
    for (id, (queue, event_type, standing)) in (first..).zip(messages) {
        let is_sent = *standing != MessageStanding::Unsent;
        let message = Written {
            aggregate_id: "a".to_owned(),
            id,
            aggregate_type: if *event_type == CARD { "card" } else { "order" }.to_owned(),
            event_type: (*event_type).to_owned(),
            created_at: at(id),
            first_tried_at: Some(at(id)),
            done_at: is_sent.then(|| at(id)),
            is_skipped: false,
            is_applied: false,
            is_processing: false,
            queue: is_sent.then(|| (*queue).to_owned()),
        };
        survey.add(Observation { message: &message, standing: *standing });
    }
    survey
}

/// How many it would backfill, and whether each question blocks that.
fn outcome(filter: &Filter, messages: &[(&str, &str, MessageStanding<'_>)]) -> (u64, Vec<bool>) {
    let survey = survey_from(0, filter, messages);
    let producer = Locator {
        service: None,
        service_options: Vec::new(),
        url: UrlSource::Variable("DATABASE_URL".to_owned()),
        has_file_variable: false,
        uses_rds_iam: false,
        schema: None,
    };
    let questions = survey.questions(&Syntax::Options, &producer);
    (survey.counts().missing, questions.iter().map(|question| question.blocks).collect())
}

fn reading(destination: &str) -> Filter {
    Filter { destinations: [destination.to_owned()].into(), ..Filter::default() }
}

#[test]
fn a_queue_delivers_every_type() {
    assert_eq!(outcome(&Filter::default(), &[("a.fifo", "Old", HAS), ("a.fifo", "New", LACKS)]), (1, vec![]));
}

#[test]
fn another_queue_is_a_question() {
    let messages = [("a.fifo", "E", HAS), ("a.fifo", "E", LACKS), ("b.fifo", "E", LACKS)];
    assert_eq!(outcome(&Filter::default(), &messages), (1, vec![false]));
    assert_eq!(outcome(&reading("a.fifo"), &messages), (1, vec![]));
}

#[test]
fn an_unrecorded_inbox_must_be_named() {
    assert_eq!(outcome(&Filter::default(), &[("inbox:billing@x", "E", LACKS)]), (0, vec![false]));
    assert_eq!(outcome(&reading("inbox:billing@x"), &[("inbox:billing@x", "E", LACKS)]), (1, vec![]));
}

#[test]
fn a_route_with_a_further_inbox_is_backfilled() {
    let messages = [("inbox:billing@x", "E", HAS), ("inbox:billing@x+inbox:stock@y", "E", LACKS)];
    for filter in [Filter::default(), reading("inbox:billing@x")] {
        assert_eq!(outcome(&filter, &messages), (1, vec![]));
    }
}

#[test]
fn a_route_that_lost_an_inbox_needs_the_name_of_this_one() {
    let messages = [("inbox:audit@y+inbox:billing@x", "E", HAS), ("inbox:billing@x", "E", LACKS)];
    assert_eq!(outcome(&Filter::default(), &messages), (0, vec![false]));
    assert_eq!(outcome(&reading("inbox:billing@x"), &messages), (1, vec![]));
}

#[test]
fn a_new_aggregate_type_on_the_only_queue_is_backfilled() {
    assert_eq!(outcome(&Filter::default(), &[("a.fifo", "E", HAS), ("a.fifo", CARD, LACKS)]), (1, vec![]));
}

#[test]
fn resent_history_does_not_prove_that_it_reads_their_queue() {
    let messages = [("a.fifo", "E", HAS), ("b.fifo", "E", HAS), ("a.fifo", CARD, LACKS)];
    assert_eq!(outcome(&Filter::default(), &messages), (0, vec![false]));
}

#[test]
fn a_gap_blocks() {
    let messages = [("inbox:a+inbox:b", "E", HAS), ("inbox:a", "E", LACKS), ("inbox:a+inbox:b", "E", LACKS)];
    assert_eq!(outcome(&reading("inbox:b"), &messages), (1, vec![true]));
}

#[test]
fn what_was_sent_before_it_joined_is_no_gap() {
    let messages = [("inbox:a", "E", LACKS), ("inbox:a+inbox:b", "E", HAS), ("inbox:a+inbox:b", "E", LACKS)];
    assert_eq!(outcome(&reading("inbox:b"), &messages), (1, vec![]));
}

#[test]
fn a_topic_needs_confirmation() {
    let messages = [("sns:t", "Paid", HAS), ("sns:t", "Paid", LACKS)];
    assert_eq!(outcome(&Filter::default(), &messages), (0, vec![true]));
    assert_eq!(outcome(&reading("sns:t"), &messages), (1, vec![]));
}

#[test]
fn a_type_never_received_may_be_filtered() {
    let messages = [("sns:t", "Paid", HAS), ("sns:t", "Viewed", LACKS), ("sns:t", "Paid", LACKS)];
    assert_eq!(outcome(&reading("sns:t"), &messages), (1, vec![true]));
    let paid = Filter { event_types: ["Paid".to_owned()].into(), ..Filter::default() };
    assert_eq!(outcome(&paid, &messages), (1, vec![]));
}

#[test]
fn messages_before_the_first_need_a_start() {
    let messages = [("a.fifo", "E", LACKS), ("a.fifo", "E", HAS)];
    assert_eq!(outcome(&Filter::default(), &messages), (1, vec![true]));
    assert_eq!(outcome(&Filter { since: Some(Moment::At(at(0))), ..Filter::default() }, &messages), (1, vec![]));
}

#[test]
fn a_wrong_selection_is_reported() {
    let messages = [("a.fifo", "E", HAS), ("a.fifo", "E", LACKS), ("b.fifo", "E", HAS)];
    assert_eq!(outcome(&reading("a"), &messages), (0, vec![true, false]));
    assert_eq!(outcome(&reading("b.fifo"), &messages), (0, vec![false]));
}

#[test]
fn ids_under_another_source_block() {
    let renamed = MessageStanding::Absent { is_overtaken: false, is_owed: false, other_source: Some("shop") };
    assert_eq!(outcome(&reading("a.fifo"), &[("a.fifo", "E", renamed)]), (1, vec![true]));
}

#[test]
fn later_messages_cannot_be_lost() {
    let messages =
        [("a.fifo", "E", MessageStanding::Unsent), ("a.fifo", "E", MessageStanding::Unsent), ("a.fifo", "E", LACKS)];
    let survey = survey_from(BEGAN - 1, &reading("a.fifo"), &messages);
    assert_eq!((survey.unsent(), survey.counts().missing), (1, 0));
}
