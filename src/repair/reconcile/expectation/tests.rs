use super::*;

const SINCE: i64 = 10;
const MAIL: &str = "inbox:mail";
const BILLING: &str = "inbox:billing";

fn at(second: i64) -> DateTime<Utc> {
    DateTime::from_timestamp(second, 0).unwrap()
}

/// It takes `order`, and its source is its name.
fn consumer(inbox: &str, is_declared: bool) -> Consumer {
    let aggregate_type = Some("order".to_owned());
    Consumer {
        id: 1,
        inbox: inbox.to_owned(),
        next_name: None,
        former_name: None,
        inbox_source: Some(inbox.to_owned()),
        behind_since: None,
        trouble: None,
        is_held: false,
        routes: vec![ConsumerRoute { aggregate_type, since: Some(at(SINCE)), is_declared, is_routed: true }],
        ..Consumer::default()
    }
}

fn sent(aggregate_type: &str, queue: &str, second: i64) -> Written {
    Written {
        aggregate_id: "a".to_owned(),
        id: second,
        aggregate_type: aggregate_type.to_owned(),
        event_type: "E".to_owned(),
        created_at: at(second),
        done_at: Some(at(second)),
        is_skipped: false,
        is_applied: false,
        is_processing: false,
        first_tried_at: Some(at(second)),
        queue: Some(queue.to_owned()),
    }
}

fn of_mail(is_declared: bool) -> Expectation {
    Expectation::new(Description::default(), &[consumer(BILLING, false), consumer(MAIL, is_declared)], Some(MAIL))
}

fn in_the_file(destination: &str) -> Description {
    let file = FileLink {
        destinations: [destination.to_owned()].into(),
        aggregate_types: ["order".to_owned()].into(),
        ..FileLink::default()
    };
    Description { file: Some(file), ..Description::default() }
}

#[test]
fn a_declared_start_is_exact() {
    assert_eq!(of_mail(true).intent(&sent("order", BILLING, SINCE)), Intent::Meant);
    assert_eq!(of_mail(true).intent(&sent("order", BILLING, SINCE - 1)), Intent::BeforeStart);
}

#[test]
fn before_a_lease_only_the_destination_tells() {
    assert_eq!(of_mail(false).intent(&sent("order", "inbox:billing+inbox:mail", 1)), Intent::Meant);
    assert_eq!(of_mail(false).intent(&sent("order", BILLING, 1)), Intent::SentWithout);
}

#[test]
fn a_message_in_flight_at_the_start_is_meant_only_for_a_declared_consumer() {
    let message = Written { first_tried_at: Some(at(SINCE - 1)), ..sent("order", BILLING, SINCE + 1) };
    assert_eq!(of_mail(true).intent(&message), Intent::Meant);
    assert_eq!(of_mail(false).intent(&message), Intent::SentWithout);
}

#[test]
fn another_type_is_meant_only_if_it_was_sent_to_the_inbox() {
    assert_eq!(of_mail(false).intent(&sent("card", BILLING, SINCE)), Intent::OtherType);
    assert_eq!(of_mail(false).intent(&sent("card", MAIL, SINCE)), Intent::Meant);
}

#[test]
fn only_the_file_describes_a_queue() {
    let message = sent("card", "cards.fifo", SINCE);
    assert_eq!(of_mail(false).intent(&message), Intent::Unknown);
    assert_eq!(Expectation::new(in_the_file("mail.fifo"), &[], Some(MAIL)).intent(&message), Intent::OtherType);
}

#[test]
fn the_file_finds_the_record_of_an_inbox_with_a_new_source() {
    let expectation = Expectation::new(in_the_file(MAIL), &[consumer(MAIL, false)], Some("new"));
    assert!(expectation.record().is_some());
}

#[test]
fn a_typed_name_never_selects_the_record_of_another_inbox() {
    let description = Description { destinations: [BILLING.to_owned()].into(), ..Description::default() };
    assert_eq!(Expectation::new(description, &[consumer(BILLING, false)], Some(MAIL)).record(), None);
}

#[test]
fn a_shared_source_selects_no_record() {
    let twin = Consumer { inbox_source: Some(MAIL.to_owned()), ..consumer(BILLING, false) };
    assert_eq!(Expectation::new(Description::default(), &[twin, consumer(MAIL, false)], Some(MAIL)).record(), None);
}
