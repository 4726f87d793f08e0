//! Maps a batch response to one outcome per entry.
//!
//! Entries can fail despite HTTP 200. A result is trusted only if its id appears exactly once.

use std::collections::HashMap;

use crate::model::outcome::{Outcome, Trouble};
use crate::model::publish_error::Origin;
use crate::publisher::rejection::Rejection;
use crate::telemetry::repeated::{LogRateLimiter, repeated};
use crate::transport::aws::classify::{Fault, entry_fault};
use crate::transport::aws::failure::describe;

/// The result for one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EntryResult {
    /// The entry was accepted.
    Accepted {
        /// The id assigned by the service.
        message_id: String,
        /// The sequence number within the message group.
        sequence: Option<String>,
    },
    /// The entry was rejected.
    Rejected {
        /// Error code.
        code: String,
        /// Whether the sender is blamed.
        sender_fault: bool,
        /// The service's error message.
        message: Option<String>,
    },
}

/// The outcomes of the entries `ids`, in that order.
///
/// If no entry was accepted, ambiguous failures are attributed to the destination: an outage must
/// not count as an attempt (P7). `strays` rate-limits warnings about unknown ids.
pub(crate) fn outcomes(
    service: &str,
    rejection: Rejection,
    ids: &[String],
    results: Vec<(String, EntryResult)>,
    strays: &LogRateLimiter,
) -> Vec<Outcome> {
    let mut by_id: HashMap<String, Vec<EntryResult>> = HashMap::new();
    let mut unknown = 0usize;
    for (id, result) in results {
        if ids.contains(&id) {
            by_id.entry(id).or_default().push(result);
        } else {
            unknown += 1;
        }
    }

    if unknown > 0 {
        repeated!(strays, warn, unknown, service, "response contains unknown entry ids");
    }

    let judged: Vec<_> = ids.iter().map(|id| judge(service, rejection, by_id.remove(id).unwrap_or_default())).collect();
    let some_accepted = judged.iter().any(|judged| matches!(judged, Ok(Outcome::Published { .. })));
    judged
        .into_iter()
        .map(|judged| match judged {
            Ok(outcome) => outcome,
            Err(Either { error }) if some_accepted => Outcome::Backoff { error: error.into() },
            Err(Either { error }) => Outcome::Unavailable { trouble: Trouble::Internal, error: error.into() },
        })
        .collect()
}

/// A failure that either the message or the destination could have caused.
struct Either {
    error: String,
}

fn judge(service: &str, rejection: Rejection, results: Vec<EntryResult>) -> Result<Outcome, Either> {
    let unconfirmed = |what: &str| {
        Err(Either {
            error: format!(
                "{service} {what}: it may be in the queue, and is sent again under the same deduplication id"
            ),
        })
    };

    let mut results = results.into_iter();
    match (results.next(), results.next()) {
        (None, _) => unconfirmed("returned no result for this message"),
        (Some(_), Some(_)) => unconfirmed("returned multiple results for this message"),
        (Some(EntryResult::Accepted { message_id, sequence }), None) => {
            Ok(Outcome::Published { broker_message_id: Some(message_id), broker_sequence: sequence })
        }
        (Some(EntryResult::Rejected { code, sender_fault, message }), None) => {
            let error = describe(rejection.code(), Some(&code), message.as_deref());
            Ok(match entry_fault(&code, sender_fault) {
                Fault::Message => Outcome::Permanent { error: Origin::Rejection.error(error) },
                Fault::Passing => Outcome::Backoff { error: error.into() },
                Fault::Destination(trouble) => Outcome::Unavailable { trouble, error: error.into() },
                Fault::Either => return Err(Either { error }),
                Fault::Unknown => Outcome::Unclassified { error: error.into() },
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    fn accepted(id: &str) -> (String, EntryResult) {
        (id.into(), EntryResult::Accepted { message_id: format!("m{id}"), sequence: Some(format!("s{id}")) })
    }

    fn refused(id: &str, code: &str, sender_fault: bool) -> (String, EntryResult) {
        (id.into(), EntryResult::Rejected { code: code.into(), sender_fault, message: Some("text".into()) })
    }

    fn classes(ids: &[&str], results: Vec<(String, EntryResult)>) -> Vec<&'static str> {
        let ids: Vec<_> = ids.iter().map(|id| (*id).to_owned()).collect();
        outcomes("SQS", Rejection::Sqs, &ids, results, &LogRateLimiter::default()).iter().map(Outcome::class).collect()
    }

    #[test]
    fn only_an_entry_confirmed_by_name_is_published() {
        let results = vec![accepted("7"), refused("1", "InternalError", false), accepted("0")];
        assert_eq!(classes(&["0", "1", "2"], results), ["published", "backoff", "backoff"]);
    }

    #[test]
    fn outcomes_follow_the_order_of_the_request() {
        let ids = ["0".to_owned(), "1".to_owned()];
        let published = |id: &str| Outcome::Published {
            broker_message_id: Some(format!("m{id}")),
            broker_sequence: Some(format!("s{id}")),
        };
        assert_eq!(
            outcomes("SQS", Rejection::Sqs, &ids, vec![accepted("1"), accepted("0")], &LogRateLimiter::default()),
            [published("0"), published("1")]
        );
    }

    #[test]
    fn an_entry_named_twice_is_not_believed() {
        assert_eq!(
            classes(&["0", "1", "2"], vec![accepted("0"), accepted("1"), accepted("1"), accepted("2")]),
            ["published", "backoff", "published"]
        );
        let contradiction = vec![accepted("0"), accepted("1"), refused("1", "InvalidMessageContents", true)];
        assert_eq!(classes(&["0", "1"], contradiction), ["published", "backoff"]);
    }

    #[test]
    fn each_refusal_is_classed_by_itself() {
        let results = vec![
            accepted("0"),
            refused("1", "InvalidMessageContents", true),
            refused("2", "RequestThrottled", true),
            refused("3", "InternalError", false),
            refused("4", "NeverHeardOf", true),
        ];
        assert_eq!(
            classes(&["0", "1", "2", "3", "4"], results),
            ["published", "permanent", "unavailable", "backoff", "unclassified"]
        );
    }

    // P7
    #[test]
    fn without_a_success_an_internal_error_is_an_outage() {
        let results = vec![refused("0", "InternalError", false), refused("1", "InvalidMessageContents", true)];
        assert_eq!(classes(&["0", "1", "2"], results), ["unavailable", "permanent", "unavailable"]);
        assert_eq!(classes(&["0", "1"], vec![]), ["unavailable", "unavailable"]);
    }

    // P2 P3: it must not hold its queue up for ever, and no aggregate either
    #[test]
    fn rejected_content_spends_attempts_despite_a_server_fault() {
        assert_eq!(classes(&["0"], vec![refused("0", "InvalidMessageContents", false)]), ["backoff"]);
    }

    #[test]
    fn an_error_text_is_one_short_line() {
        let long = "x\n".repeat(1_000);
        let text = describe("step", Some("Code"), Some(&long));
        assert!(text.starts_with("step: Code: x x x"), "{text}");
        assert!(text.len() < 250 && !text.contains('\n'), "{text}");
        assert_eq!(describe("step", None, Some(" ")), "step");
    }

    const SENT: [&str; 4] = ["0", "1", "2", "3"];

    /// What a reply may say of entries that were sent and of others, as often as it likes.
    fn results(word: impl Strategy<Value = EntryResult>) -> impl Strategy<Value = Vec<(String, EntryResult)>> {
        vec(("[0-5]", word), 0..9)
    }

    fn acceptance() -> impl Strategy<Value = EntryResult> {
        ("[a-f0-9]{4}", option::of("[0-9]{4}"))
            .prop_map(|(message_id, sequence)| EntryResult::Accepted { message_id, sequence })
    }

    fn refusal(codes: &'static [&str]) -> impl Strategy<Value = EntryResult> {
        (select(codes), any::<bool>(), option::of("\\PC{0,9}")).prop_map(|(code, sender_fault, message)| {
            EntryResult::Rejected { code: code.into(), sender_fault, message }
        })
    }

    fn any_word() -> impl Strategy<Value = EntryResult> {
        prop_oneof![acceptance(), refusal(&["InvalidMessageContents", "RequestThrottled", "InternalError", "?", ""])]
    }

    fn outcomes_of(results: Vec<(String, EntryResult)>) -> Vec<Outcome> {
        outcomes("SQS", Rejection::Sqs, &SENT.map(str::to_owned), results, &LogRateLimiter::default())
    }

    proptest! {
        // P1
        #[test]
        fn whatever_else_a_reply_says_only_what_it_confirms_once_by_name_is_published(results in results(any_word())) {
            let outcomes = outcomes_of(results.clone());
            prop_assert_eq!(outcomes.len(), SENT.len());
            for (id, outcome) in SENT.iter().zip(outcomes) {
                let own: Vec<_> = results.iter().filter(|(named, _)| named == id).map(|(_, word)| word.clone()).collect();
                let confirmed = match &own[..] {
                    [EntryResult::Accepted { message_id, sequence }] => Some(Outcome::Published {
                        broker_message_id: Some(message_id.clone()),
                        broker_sequence: sequence.clone(),
                    }),
                    _ => None,
                };
                prop_assert_eq!(Some(outcome).filter(|outcome| matches!(outcome, Outcome::Published { .. })), confirmed);
            }
        }

        #[test]
        fn reply_order_and_unknown_ids_change_no_outcome(
            (results, shuffled) in results(any_word()).prop_flat_map(|results| (Just(results.clone()), Just(results).prop_shuffle())),
        ) {
            let on_sent = shuffled.into_iter().filter(|(id, _)| SENT.contains(&id.as_str())).collect();
            prop_assert_eq!(outcomes_of(results), outcomes_of(on_sent));
        }

        // P7
        #[test]
        fn a_reply_that_reports_nothing_but_trouble_of_the_destination_spends_no_attempt(
            results in results(refusal(&["RequestThrottled", "KmsAccessDenied", "QueueDoesNotExist", "InternalError"])),
        ) {
            for outcome in outcomes_of(results) {
                prop_assert_eq!(outcome.class(), "unavailable");
            }
        }
    }
}
