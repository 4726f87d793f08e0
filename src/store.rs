//! Connections to one outbox, and their errors. Features are functions over a [`Store`].
//!
//! Each call is one short transaction (P5) and uses the database clock (P6). A transition whose
//! precondition no longer holds changes nothing and reports that.

use std::sync::Arc;
use std::time::Duration;

use sqlx::{PgConnection, PgPool, Postgres, Transaction};
use tokio::sync::watch;

use self::bounds::Bounds;
use self::executor::{Begin, StoreExecutor, To};
use self::growth::Growth;
use self::login::Renewal;
use self::shared::Shared;

pub(crate) mod bounds;
mod certificates;
mod demand;
pub(crate) mod error;
pub(crate) mod executor;
mod growth;
pub(crate) mod health;
mod login;
pub(crate) mod pool;
pub(crate) mod refusal;
pub(crate) mod session;
mod shared;
mod tls;
pub(crate) mod url;
mod user_text;

pub(crate) use bounds::Position;
pub use error::StoreError;
pub(crate) use error::{failed, has_sqlstate, is_refusal};
pub use login::{Account, Login, Said};
pub(crate) use login::{Address, is_refused};
pub(crate) use session::Session;

#[doc(inline)]
pub use {
    crate::inspect::gates::GateFilter,
    crate::inspect::show::{Head, HeldBy},
    crate::model::target::HoldKind,
    crate::operator::hold::HoldError,
    crate::operator::replacement::NewFields,
    crate::operator::resolution::{Answer, AnswerError, NewContents, Overtaken},
    crate::repair::resend::records::Resend,
};

// `statement!`, which runs a statement that `build.rs` has composed.
include!(concat!(env!("OUT_DIR"), "/statements.rs"));
pub(crate) use statement;

/// A dispatcher's statements take milliseconds. Without a timeout, one that the network silently
/// dropped would wait forever.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// A handle to one outbox. Clones share the connection pool.
#[derive(Clone, Debug)]
pub struct Store {
    pub(crate) pool: PgPool,
    /// Through a pooler in transaction mode.
    pub(crate) is_pooled: bool,
    /// `None` if the caller owns the pool.
    pub(crate) renewal: Option<Arc<Renewal>>,
    /// `None` if the caller owns the pool.
    pub(crate) growth: Option<Arc<Growth>>,
    /// A connection that statements prefer to those of the pool.
    pub(crate) shared: Option<Arc<Shared>>,
    /// The query timeout.
    pub(crate) within: Option<Duration>,
    pub(crate) begin: Begin,
    /// The outbox's schema, if one was specified.
    pub(crate) schema: Option<Arc<str>>,
    /// `None` without a [`Survey`].
    pub(crate) bounds: Option<watch::Receiver<Bounds>>,
    /// Lets a receiver wake the dispatchers that use clones of its store. `None` if the caller owns the pool.
    pub(crate) arrivals: Option<watch::Sender<()>>,
    /// Whether errors are read without a handler's text, even if the login may read that.
    pub(crate) withholds_texts: bool,
}

impl Store {
    /// Uses an existing pool. A dispatcher needs three connections, because it claims, finalizes
    /// and runs maintenance concurrently.
    ///
    /// Set `enable_seqscan = off` and `plan_cache_mode = force_generic_plan` on them, as
    /// [`connect`](Self::connect) does, or `enable_bitmapscan = off` and
    /// `plan_cache_mode = force_custom_plan`. Otherwise a plan based on an empty table may read
    /// every due row once the table has grown. Also set `jit = off`, or PostgreSQL may spend a
    /// second compiling a statement that runs for 2 ms.
    ///
    /// Leave `synchronous_commit` on: a server crash must not undo a claim.
    ///
    /// Close read-only connections when they return to the pool, as [`connect`](Self::connect)
    /// does. Otherwise they stay in use after a failover.
    #[must_use]
    pub const fn new(pool: PgPool) -> Self {
        Self {
            pool,
            is_pooled: false,
            renewal: None,
            growth: None,
            shared: None,
            within: None,
            begin: Begin::plain(),
            schema: None,
            bounds: None,
            arrivals: None,
            withholds_texts: false,
        }
    }

    /// Makes statements fail after [`QUERY_TIMEOUT`]. Used by dispatchers.
    pub(crate) fn with_query_timeout(self) -> Self {
        Self { within: Some(QUERY_TIMEOUT), ..self }
    }

    /// Whether the store connects through a pooler in transaction mode, which does not forward
    /// notifications.
    #[must_use]
    pub const fn is_pooled(&self) -> bool {
        self.is_pooled
    }

    pub(crate) fn bounds(&self) -> Bounds {
        self.bounds.as_ref().map_or_default(|bounds| *bounds.borrow())
    }

    /// Tells [`watch_arrivals`](Self::watch_arrivals) that received messages have been committed.
    pub(crate) fn announce_arrival(&self) {
        if let Some(arrivals) = &self.arrivals {
            arrivals.send_replace(());
        }
    }

    /// Changes whenever a receiver has stored messages through this store or a clone of it.
    pub(crate) fn watch_arrivals(&self) -> watch::Receiver<()> {
        self.arrivals.clone().unwrap_or_default().subscribe()
    }

    /// An executor that uses any connection of the pool.
    pub(crate) fn executor(&self) -> StoreExecutor<'_> {
        self.through(if self.is_pooled { To::OwnTransaction(self, None) } else { To::Pool(self) })
    }

    pub(crate) fn through<'c>(&self, to: To<'c>) -> StoreExecutor<'c> {
        StoreExecutor { to, within: self.within, begin: self.begin.clone() }
    }

    /// A transaction of several statements.
    #[expect(
        clippy::disallowed_methods,
        reason = "two statements: the second needs a snapshot younger than the locks of the first"
    )]
    pub(crate) async fn begin(&self) -> Result<Transaction<'static, Postgres>, sqlx::Error> {
        self.take(|| self.pool.begin_with(self.begin.sql())).await
    }

    /// A transaction in the outbox's schema. Through a pooler, one from [`pool`](Self::pool) has
    /// the role's `search_path` instead.
    ///
    /// # Errors
    /// The database is unavailable.
    pub(crate) async fn transaction(&self) -> Result<Transaction<'static, Postgres>, sqlx::Error> {
        Box::pin(self.begin()).await
    }

    /// An executor for this transaction.
    pub(crate) fn within<'t>(&self, tx: &'t mut PgConnection) -> StoreExecutor<'t> {
        self.through(if self.is_pooled { To::PooledTransaction(tx) } else { To::Connection(tx) })
    }

    /// The pool, for the caller's own transactions.
    #[must_use]
    pub const fn pool(&self) -> &PgPool {
        &self.pool
    }
}

/// As the name of something in a statement.
pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A string constant. It escapes all punctuation, which could end a dollar quote or start a tool's placeholder.
pub(crate) fn literal(text: &str) -> String {
    let escape = |c: char| {
        if c.is_ascii_alphanumeric() || c == '_' { c.to_string() } else { format!("\\U{:08X}", u32::from(c)) }
    };
    let escaped: String = text.chars().map(escape).collect();
    if escaped == text { format!("'{text}'") } else { format!("E'{escaped}'") }
}
