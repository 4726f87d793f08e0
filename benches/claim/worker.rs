//! The two contenders. Each runs one statement at a time, and finalizes a claim before the next.

use std::time::Duration;

use ordered_outbox::internals::{BrokerClaims, Claim, ClaimRequest, Cursor, Look, Position, Session, Survey};
use ordered_outbox::{MessageId, internals};
use sqlx::PgPool;
use tokio::time::Instant;

use bench_support::database::Database;
use bench_support::{BATCH, naive, ours};

// The schedules of `src/dispatcher/tasks/parking.rs` and `bounds.rs`.
const PARK_STEP: u32 = 500;
const PARK_AFTER: Duration = Duration::from_secs(1);
const PARK_REST: u32 = 9;
const BOUNDS_INTERVAL: Duration = Duration::from_secs(1);
const SLOW_SCAN: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Contender {
    Ours,
    Plain,
}

impl Contender {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Ours => "ours",
            Self::Plain => "plain",
        }
    }
}

/// One claim, and all the work that came with it.
pub(crate) struct Round {
    /// The aggregate and id of each finalized message.
    pub(crate) messages: Vec<(String, MessageId)>,
    pub(crate) parking: Duration,
}

pub(crate) enum Worker {
    Ours(Box<Ours>),
    Plain(PgPool),
}

impl Worker {
    pub(crate) async fn connect(contender: Contender, database: &Database) -> Self {
        match contender {
            Contender::Ours => Self::Ours(Box::new(Ours::connect(database).await)),
            Contender::Plain => {
                let pool = database.plain_pool(1).await;
                sqlx::raw_sql(include_str!("plain.sql")).execute(&pool).await.unwrap();
                Self::Plain(pool)
            }
        }
    }

    pub(crate) async fn round(&mut self) -> Round {
        match self {
            Self::Ours(ours) => ours.round().await,
            Self::Plain(pool) => {
                let claimed = naive::claim(pool, "bench").await;
                naive::mark_all_done(pool, &claimed).await;
                let messages = claimed.into_iter().map(|(id, _, _, aggregate, ..)| (aggregate, id)).collect();
                Round { messages, parking: Duration::ZERO }
            }
        }
    }
}

/// A dispatcher parks and advances its bounds beside its claims. Here they take turns, so all of it is timed.
pub(crate) struct Ours {
    session: Session,
    cursor: Cursor,
    claims: BrokerClaims,
    request: ClaimRequest,
    survey: Survey,
    survey_at: Instant,
    park_from: Option<Position>,
    park_at: Instant,
}

impl Ours {
    async fn connect(database: &Database) -> Self {
        let mut survey = Survey::new(database.store(2).await, SLOW_SCAN);
        let mut session = survey.store().new_session();
        // A claim that scans no row and a first step of the bounds open both connections.
        let request = ours::request(Look::from_the_front(0));
        assert!(internals::claim_in(&mut session, &request).await.unwrap().messages.is_empty());
        survey.step().await.unwrap();
        let now = Instant::now();
        Self {
            session,
            cursor: Cursor::new(BATCH, now),
            claims: BrokerClaims::default(),
            request,
            survey,
            survey_at: now,
            park_from: None,
            park_at: now,
        }
    }

    async fn round(&mut self) -> Round {
        let sent = Instant::now();
        self.request.look = self.cursor.next(sent);
        let (Claim { messages, window }, is_filled) = self.claims.next(&mut self.session, &self.request).await.unwrap();
        let at_end = self.cursor.saw(&window, is_filled, sent.elapsed(), Instant::now());
        if at_end && messages.is_empty() {
            self.cursor.rewind();
        }
        ours::finish(&mut self.session, &messages).await;
        if sent >= self.survey_at {
            self.survey.step().await.unwrap();
            self.survey_at = Instant::now() + BOUNDS_INTERVAL;
        }
        let has_to_park = window.waiting > 0 || self.park_from.is_some();
        let parking = if has_to_park && sent >= self.park_at { self.park().await } else { Duration::ZERO };
        Round { messages: messages.into_iter().map(|message| (message.aggregate_id, message.id)).collect(), parking }
    }

    async fn park(&mut self) -> Duration {
        let start = Instant::now();
        // A backlog is old enough to be parked, however recently the benchmark has loaded it.
        let parked = self.survey.store().park(self.park_from, PARK_STEP, Duration::ZERO).await.unwrap();
        let took = start.elapsed();
        self.park_from = (!parked.ended).then_some(parked.reached);
        self.park_at = Instant::now() + if parked.ended { PARK_AFTER } else { took * PARK_REST };
        took
    }
}
