//! An outbox with sent messages.

use std::num::NonZeroU32;
use std::time::Duration;

use ordered_outbox::operator::resend::{Draft, Moment, Purpose, Report, Run, Selection, Wait};
use ordered_outbox::publisher::RecordingPublisher;
use ordered_outbox::store::Resend;
use ordered_outbox::{MessageId, Store, internals};
use sqlx::AssertSqlSafe;
use test_support::program::{Outbox, Ran};
use test_support::{Database, execute, ids, request, seed};
use tokio_util::sync::CancellationToken;

pub(crate) const AGAIN: &str = "resend again --since=1d --reason=bug --yes";
pub(crate) const SENT_AN_HOUR_AGO: &str = "UPDATE outbox SET status = 'done', done_at = now() - interval '1 hour'";

pub(crate) const fn to(queue_url: &str) -> Purpose<'_> {
    Purpose::Missing { queue_url, source: "shop", hold: true }
}

pub(crate) struct Shop {
    pub(crate) store: Store,
    pub(crate) database: Database,
}

impl Shop {
    /// One sent message for each word, which names its aggregate. Ids start at 1.
    pub(crate) async fn sent(aggregates: &str) -> Self {
        let database = Database::new().await;
        let shop = Self { store: database.store().await, database };
        shop.sql("UPDATE outbox_identity SET source = 'shop'").await;
        shop.write(aggregates).await;
        shop.sql(SENT_AN_HOUR_AGO).await;
        shop
    }

    pub(crate) async fn write(&self, aggregates: &str) {
        seed(&self.store, &aggregates.split_whitespace().map(|name| (name, "Paid")).collect::<Vec<_>>()).await;
    }

    pub(crate) async fn sql(&self, sql: &'static str) -> u64 {
        execute(&self.store, sql).await
    }

    pub(crate) async fn texts(&self, query: &str) -> Vec<String> {
        sqlx::query_scalar(AssertSqlSafe(query)).fetch_all(self.store.pool()).await.unwrap()
    }

    /// The originals' ids, in the order of their copies.
    pub(crate) async fn copied(&self) -> String {
        let query = "SELECT concat(string_agg(headers ->> 'outbox-original-id', ' ' ORDER BY id)) FROM outbox";
        self.texts(query).await.concat()
    }

    pub(crate) async fn holds(&self) -> Vec<String> {
        self.texts("SELECT name || ' ' || reason FROM outbox_hold ORDER BY name").await
    }

    pub(crate) async fn claim(&self) -> Vec<MessageId> {
        ids(&internals::claim(&self.store, &request("w", 100)).await.unwrap().messages)
    }

    pub(crate) fn run_with(&self, command: &str, input: &str) -> Ran {
        Outbox::on(&self.database).with_aws().stdin(input).run(&command.split(' ').collect::<Vec<_>>())
    }

    #[track_caller]
    pub(crate) fn exits(&self, code: i32, command: &str) -> Ran {
        let ran = self.run_with(command, "");
        assert_eq!(ran.code, code, "{command}: {ran}");
        ran
    }

    /// A draft of every sent message.
    pub(crate) async fn draft(&self, purpose: Purpose<'_>) -> Draft {
        let mut draft = Draft::new(&self.store, purpose, NonZeroU32::MAX, "ann", "lost").await.unwrap();
        let mut selection = Selection::default();
        selection.since = Some(Moment::Ago(Duration::from_hours(24)));
        draft.select(&selection, drop).await.unwrap();
        draft
    }

    pub(crate) async fn start(&self, purpose: Purpose<'_>) -> i64 {
        self.draft(purpose).await.start().await.unwrap()
    }

    /// A run that is interrupted once the condition holds.
    pub(crate) async fn run_until(
        &self,
        id: i64,
        condition: impl Fn(&Resend, Option<&Wait>) -> bool,
    ) -> Run<impl FnMut(&Resend, Option<&Wait>)> {
        let stop = CancellationToken::new();
        let token = stop.clone();
        let observe = move |resend: &Resend, wait: Option<&Wait>| {
            if condition(resend, wait) {
                token.cancel();
            }
        };
        Run::acquire(&self.store, id, None, stop, observe).await.unwrap()
    }

    /// Sends the first message of each aggregate, and is interrupted.
    pub(crate) async fn one_round(&self, purpose: Purpose<'_>) -> i64 {
        let id = self.start(purpose).await;
        self.run_until(id, |_, _| true).await.publish(&RecordingPublisher::new()).await.unwrap();
        id
    }

    /// Runs to the end, or until it waits for the deduplication window.
    pub(crate) async fn publish(&self, id: i64, publisher: &RecordingPublisher) -> Report {
        let run = self.run_until(id, |_, wait| matches!(wait, Some(Wait::Deduplication(_)))).await;
        run.publish(publisher).await.unwrap()
    }

    /// Like `publish`, and returns the ids that were sent.
    pub(crate) async fn resume(&self, id: i64) -> Vec<MessageId> {
        let publisher = RecordingPublisher::new();
        self.publish(id, &publisher).await;
        publisher.accepted_ids()
    }
}
