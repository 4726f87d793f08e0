//! `outbox gates`

use serde_json::json;

use test_support::program::{Outbox, filtered};
use test_support::{Database, kill, seed};

/// Gates 1, 2 and 5, by two causes.
async fn three_gates() -> Database {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "a"), ("order-2", "a"), ("order-2", "b"), ("order-2", "c"), ("order-3", "b")]).await;
    kill(&store, |message| match message.id {
        5 => "customer 4711 is unknown".to_owned(),
        id => format!("order {id}\nis not \u{1b}[31mvalid {}", "x".repeat(100)),
    })
    .await;
    seed(&store, &[("order-4", "a")]).await;
    database
}

fn pages(database: &Database, pages: &[&[&str]]) -> String {
    let pages: Vec<_> = pages.iter().map(|args| Outbox::on(database).run(args).to_string()).collect();
    pages.join("\n")
}

#[tokio::test]
async fn gates_are_listed_newest_first_with_what_waits_behind_each() {
    let database = three_gates().await;
    filtered(|| {
        insta::assert_snapshot!(pages(&database, &[&["gates"]]), @r"
        id  aggregate  type   event  attempts  age  waiting  waiting for  fingerprint  error
        5   order-3    order  b      1         AGE   0        -            e03be705     customer 4711 is unknown
        2   order-2    order  a      1         AGE   2        AGE           bd5151c3     order 2 is not \u{1b}[31mvalid xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx…
        1   order-1    order  a      1         AGE   0        -            bd5151c3     order 1 is not \u{1b}[31mvalid xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx…

        resolve with `outbox retry`, `replace` or `skip`; details: `outbox show ID`; by cause: --by-fingerprint
        exit 0
        ");
    });
}

#[tokio::test]
async fn gates_are_listed_page_by_page_in_each_order() {
    let database = three_gates().await;
    filtered(|| {
        insta::assert_snapshot!(
            pages(
                &database,
                &[
                    &["gates", "--limit", "2"],
                    &["gates", "--limit", "2", "--after", "2"],
                    &["gates", "--limit", "2", "--sort", "oldest"],
                    &["gates", "--sort", "oldest", "--after", "2"],
                    &["gates", "--limit", "1", "--sort", "widest"],
                    &["gates", "--sort", "widest", "--after", "2:2"],
                    &["gates", "--after", "1"],
                ]
            ),
            @r"
            id  aggregate  type   event  attempts  age  waiting  waiting for  fingerprint  error
            5   order-3    order  b      1         AGE   0        -            e03be705     customer 4711 is unknown
            2   order-2    order  a      1         AGE   2        AGE           bd5151c3     order 2 is not \u{1b}[31mvalid xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx…

            more: repeat with --after 2; by cause: `outbox gates --by-fingerprint`
            exit 0
            id  aggregate  type   event  attempts  age  waiting  waiting for  fingerprint  error
            1   order-1    order  a      1         AGE   0        -            bd5151c3     order 1 is not \u{1b}[31mvalid xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx…

            resolve with `outbox retry`, `replace` or `skip`; details: `outbox show ID`; by cause: --by-fingerprint
            exit 0
            id  aggregate  type   event  attempts  age  waiting  waiting for  fingerprint  error
            1   order-1    order  a      1         AGE   0        -            bd5151c3     order 1 is not \u{1b}[31mvalid xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx…
            2   order-2    order  a      1         AGE   2        AGE           bd5151c3     order 2 is not \u{1b}[31mvalid xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx…

            more: repeat with --after 2; by cause: `outbox gates --by-fingerprint`
            exit 0
            id  aggregate  type   event  attempts  age  waiting  waiting for  fingerprint  error
            5   order-3    order  b      1         AGE   0        -            e03be705     customer 4711 is unknown

            resolve with `outbox retry`, `replace` or `skip`; details: `outbox show ID`; by cause: --by-fingerprint
            exit 0
            id  aggregate  type   event  attempts  age  waiting  waiting for  fingerprint  error
            2   order-2    order  a      1         AGE   2        AGE           bd5151c3     order 2 is not \u{1b}[31mvalid xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx…

            more: repeat with --after 2:2; by cause: `outbox gates --by-fingerprint`
            exit 0
            id  aggregate  type   event  attempts  age  waiting  waiting for  fingerprint  error
            1   order-1    order  a      1         AGE   0        -            bd5151c3     order 1 is not \u{1b}[31mvalid xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx…
            5   order-3    order  b      1         AGE   0        -            e03be705     customer 4711 is unknown

            resolve with `outbox retry`, `replace` or `skip`; details: `outbox show ID`; by cause: --by-fingerprint
            exit 0
            no matching gates: `outbox gates` lists all
            exit 0
            "
        );
    });
}

#[tokio::test]
async fn gates_are_grouped_by_the_fingerprint_of_their_error() {
    let database = three_gates().await;
    filtered(|| {
        insta::assert_snapshot!(
            pages(&database, &[&["gates", "--by-fingerprint"], &["gates", "--by-fingerprint", "--json"]]),
            @r#"
            fingerprint  gates  waiting  oldest  events  sample  error
            bd5151c3     2      2        AGE      a 2     1       order * is not \u{1b}[* xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx…
            e03be705     1      0        AGE      b 1     5       customer * is unknown

            resolve a group with `outbox retry`, `replace` or `skip`, for example: `outbox retry --fingerprint bd5151c3 --dry-run`
            exit 0
            {"groups":[{"fingerprint":"bd5151c3","text":"order * is not \u001b[* xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx","gates":2,"waiting":2,"event_types":{"a":2},"oldest_seconds":SECONDS,"sample_id":1,"sample_error":"order 1\nis not \u001b[31mvalid xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx","kinds":{"Failed":2}},{"fingerprint":"e03be705","text":"customer * is unknown","gates":1,"waiting":0,"event_types":{"b":1},"oldest_seconds":SECONDS,"sample_id":5,"sample_error":"customer 4711 is unknown","kinds":{"Failed":1}}]}
            exit 0
            "#
        );
    });
}

#[tokio::test]
async fn filters_choose_which_gates_are_listed_and_grouped() {
    let database = three_gates().await;
    filtered(|| {
        insta::assert_snapshot!(
            pages(
                &database,
                &[
                    &["gates", "--event-type", "b"],
                    &["gates", "--fingerprint", "customer * is unknown"],
                    &["gates", "--by-fingerprint", "--event-type", "a", "--aggregate-type", "order"],
                    &["gates", "--aggregate", "order-2"],
                    &["gates", "--older-than", "1h"],
                    &["gates", "--by-fingerprint", "--older-than", "1h", "--json"],
                ]
            ),
            @r#"
            id  aggregate  type   event  attempts  age  waiting  waiting for  fingerprint  error
            5   order-3    order  b      1         AGE   0        -            e03be705     customer 4711 is unknown

            resolve with `outbox retry`, `replace` or `skip`; details: `outbox show ID`; by cause: --by-fingerprint
            exit 0
            id  aggregate  type   event  attempts  age  waiting  waiting for  fingerprint  error
            5   order-3    order  b      1         AGE   0        -            e03be705     customer 4711 is unknown

            resolve with `outbox retry`, `replace` or `skip`; details: `outbox show ID`; by cause: --by-fingerprint
            exit 0
            fingerprint  gates  waiting  oldest  events  sample  error
            bd5151c3     2      2        AGE      a 2     1       order * is not \u{1b}[* xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx…

            resolve a group with `outbox retry`, `replace` or `skip`, for example: `outbox retry --fingerprint bd5151c3 --dry-run`
            exit 0
            id  aggregate  type   event  attempts  age  waiting  waiting for  fingerprint  error
            2   order-2    order  a      1         AGE   2        AGE           bd5151c3     order 2 is not \u{1b}[31mvalid xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx…

            resolve with `outbox retry`, `replace` or `skip`; details: `outbox show ID`; by cause: --by-fingerprint
            exit 0
            no matching gates: `outbox gates` lists all
            exit 0
            {"groups":[]}
            exit 0
            "#
        );
    });
}

#[tokio::test]
async fn no_gates_at_all_reads_differently_from_none_that_match() {
    let database = Database::new().await;
    insta::assert_snapshot!(
        pages(
            &database,
            &[&["gates"], &["gates", "--by-fingerprint"], &["gates", "--aggregate", "order-1"], &["gates", "--json"]]
        ),
        @r#"
        no gates: no aggregate needs an operator
        exit 0
        no gates: no aggregate needs an operator
        exit 0
        no matching gates: `outbox gates` lists all
        exit 0
        {"gates":[],"next_after":null}
        exit 0
        "#
    );
}

#[tokio::test]
async fn a_page_is_one_json_document_that_says_where_the_next_begins() {
    let database = three_gates().await;
    let ran = Outbox::on(&database).run(&["gates", "--json", "--limit", "1"]);
    filtered(|| {
        insta::assert_snapshot!(ran, @r#"
        {"gates":[{"id":5,"aggregate_type":"order","aggregate_id":"order-3","event_type":"b","attempts":1,"last_error":"customer 4711 is unknown","fingerprint":"e03be705","created_at":"TIME","age_seconds":SECONDS,"waiting":0,"oldest_waiting_seconds":null,"kind":"Failed"}],"next_after":"5"}
        exit 0
        "#);
    });
    let last = Outbox::on(&database).run(&["gates", "--json", "--after", "2"]).json();
    assert_eq!((&last["gates"][0]["id"], &last["next_after"]), (&json!(1), &json!(null)));
    let widest = Outbox::on(&database).run(&["gates", "--json", "--limit", "2", "--sort", "widest"]).json();
    assert_eq!(widest["next_after"], json!("0:1"));
}

#[test]
fn a_page_of_no_gates_or_too_many_or_of_another_order_is_bad_usage() {
    let refused = |args: &[&str]| Outbox::new().run(args).to_string();
    insta::assert_snapshot!(
        [
            refused(&["gates", "--limit", "0"]),
            refused(&["gates", "--limit", "10001"]),
            refused(&["gates", "--after=-1"]),
            refused(&["gates", "--after", "x"]),
            refused(&["gates", "--after", "3:x"]),
            refused(&["gates", "--after", "3:4"]),
            refused(&["gates", "--after", "3", "--sort", "widest"]),
            refused(&["gates", "--sort", "oldes"]),
            refused(&["gates", "--by-fingerprint", "--after", "3"]),
            refused(&["gates", "--aggregate", " "]),
            refused(&["gates", "--older-than", "yesterday"]),
        ]
        .join("\n"),
        @"
    stderr: outbox: invalid value '0' for '--limit <GATES>': 0 is not in 1..=10000
    exit 2
    stderr: outbox: invalid value '10001' for '--limit <GATES>': 10001 is not in 1..=10000
    exit 2
    stderr: outbox: invalid value '-1' for '--after <CURSOR>': use the cursor from the previous page, for example 4711, or 120:4711 with --sort widest
    exit 2
    stderr: outbox: invalid value 'x' for '--after <CURSOR>': use the cursor from the previous page, for example 4711, or 120:4711 with --sort widest
    exit 2
    stderr: outbox: invalid value '3:x' for '--after <CURSOR>': use the cursor from the previous page, for example 4711, or 120:4711 with --sort widest
    exit 2
    stderr: outbox: --after 3:4 is a cursor for another sort order: use the same --sort as the previous page
    exit 2
    stderr: outbox: --after 3 is a cursor for another sort order: use the same --sort as the previous page
    exit 2
    stderr: outbox: invalid value 'oldes' for '--sort <ORDER>' [possible values: newest, oldest, widest]; a similar value exists: 'oldest'
    exit 2
    stderr: outbox: the argument '--by-fingerprint' cannot be used with '--after <CURSOR>'; see `outbox gates --help`
    exit 2
    stderr: outbox: invalid value ' ' for '--aggregate <ID>': must not be empty
    exit 2
    stderr: outbox: invalid value 'yesterday' for '--older-than <DURATION>': expected a number and a unit, for example 500ms, 60s, 15m, 12h or 7d
    exit 2
    "
    );
}
