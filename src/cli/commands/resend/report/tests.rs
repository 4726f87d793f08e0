use serde_json::{Value, json};

use super::*;

const SAMPLE: &str = r#"{"kind":"start","source":"shop"}
{"kind":"missing","aggregate_id":"a","ids":[1,3],"overtaken":true}
{"kind":"gated","aggregate_id":"a","ids":[2]}
{"kind":"summary","missing":2,"compared":9,"purged_before":"2027-01-31T08:00:00Z","warnings":["w"]}
"#;

type Messages = Vec<(String, MessageId)>;

fn read(bytes: impl Into<Vec<u8>>) -> Result<Messages, String> {
    let input = Box::new(io::Cursor::new(bytes.into()));
    let mut report = ReportFile::new(input, "shop").map_err(|error| error.to_string())?;
    let mut all = Vec::new();
    while let Some(batch) = report.next_batch().map_err(|error| error.to_string())? {
        assert!(batch.len() <= BATCH);
        all.extend(batch);
    }
    Ok(all)
}

fn records(missing: &[(String, Vec<MessageId>)]) -> Vec<Value> {
    let count: usize = missing.iter().map(|(_, ids)| ids.len()).sum();
    let mut records = vec![json!({"kind": "start", "source": "shop"})];
    records.extend(missing.iter().map(|(id, ids)| json!({"kind": "missing", "aggregate_id": id, "ids": ids})));
    records.push(json!({"kind": "summary", "missing": count, "not_compared": {"unsent": 1}}));
    records
}

fn written(records: &[Value], is_pretty: bool, line_end: &str) -> String {
    let texts = records.iter().map(|record| if is_pretty { format!("{record:#}") } else { record.to_string() });
    texts.collect::<Vec<_>>().join("\n").replace('\n', line_end)
}

fn of_one(aggregate_id: String, ids: usize) -> String {
    written(&records(&[(aggregate_id, vec![1; ids])]), false, "\n")
}

#[test]
fn a_wide_record_is_read_in_batches() {
    assert_eq!(read(of_one("a".repeat(MAX_ID_BYTES), 2_500)).unwrap().len(), 2_500);
}

#[test]
fn an_exceeded_limit_is_stated() {
    for (report, limit) in [
        (of_one("a".repeat(100_000), 100_000), "line 2 of the report has an aggregate id of more than 1024 bytes"),
        (of_one("a".to_owned(), 600_000), "line 2 of the report starts a record of more than 1 MiB"),
        (format!("{{\n{}", "\n".repeat(1 << 20)), "line 1 of the report starts a record of more than 1 MiB"),
    ] {
        assert!(read(report).unwrap_err().starts_with(limit), "{limit}");
    }
}

#[test]
fn lines_of_standard_error_are_ignored() {
    let log = r#"{"timestamp":"2027-01-31T08:00:00Z","level":"INFO","message":"still reconciling"}"#;
    let mixed = format!("{log}\n{SAMPLE}{}\n", r#"{"error":"the two sides differ in 3 messages"}"#);
    assert_eq!(read(mixed).unwrap().len(), 2);
}

#[test]
fn comparisons_of_other_sources_are_passed_over() {
    let other = SAMPLE.replace("shop", "bank").replace("[1,3]", "[7,8]");
    assert_eq!(read(format!("{other}{SAMPLE}{other}")).unwrap(), [("a".to_owned(), 1), ("a".to_owned(), 3)]);
}

#[test]
fn a_second_consumer_of_the_source_is_rejected() {
    let other = SAMPLE.replace("shop", "bank");
    assert!(read(format!("{SAMPLE}{other}{SAMPLE}")).unwrap_err().contains("another consumer"));
}

#[test]
fn a_report_in_an_array_is_named() {
    assert!(read(format!("{:#}", json!(records(&[])))).unwrap_err().contains("is a JSON array"));
}

mod properties {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::Index;
    use test_support::mutation::mutated;

    use super::*;

    fn missing() -> impl Strategy<Value = Vec<(String, Vec<MessageId>)>> {
        vec(("\\PC{1,9}|[{}\n\" ]{1,4}", vec(1..MessageId::MAX, 1..5)), 0..5)
    }

    proptest! {
        #[test]
        fn every_layout_gives_the_listed_messages(missing in missing(), is_pretty: bool, end in " ?(\r?\n){1,2}") {
            let listed = missing.iter().flat_map(|(aggregate, ids)| ids.iter().map(|id| (aggregate.clone(), *id)));
            prop_assert_eq!(read(written(&records(&missing), is_pretty, &end)), Ok(listed.collect()));
        }

        #[test]
        fn a_truncated_report_is_always_rejected(missing in missing(), is_pretty: bool, cut: Index) {
            let report = written(&records(&missing), is_pretty, "\n").into_bytes();
            prop_assert!(read(&report[..cut.index(report.len())]).is_err());
        }

        #[test]
        fn a_damaged_report_agrees_with_its_summary(
            bytes in mutated(&[SAMPLE.to_owned(), written(&records(&[("a".to_owned(), vec![1, 3])]), true, "\n")]),
        ) {
            if let Ok(messages) = read(bytes.clone()) {
                let text: String = String::from_utf8_lossy(&bytes).split_whitespace().collect();
                let count = format!("\"missing\":{}", messages.len());
                prop_assert!(text.contains(&count));
            }
        }
    }
}
