//! The ledgers of producer and consumer. `tests/incidents` uses them too.

use serde::{Deserialize, Serialize};
use sqlx::{PgConnection, PgPool};

/// No unique constraint, which would hide a message that is applied twice.
pub(crate) const LEDGER: &str = "CREATE TABLE ledger (position bigserial, account int, sequence int, cents int)";

pub(crate) const ACCOUNTS: &str = "CREATE TABLE accounts (account int PRIMARY KEY, sequence int)";

/// The account's row lock makes the sequence follow the commit order.
pub(crate) const WRITE: &str = "
    WITH next AS (
        INSERT INTO accounts AS a VALUES ($1, 1)
        ON CONFLICT (account) DO UPDATE SET sequence = a.sequence + 1 RETURNING sequence
    ), entry AS (
        INSERT INTO ledger (account, sequence, cents) SELECT $1, sequence, $2 FROM next
        RETURNING account, sequence, cents
    )
    SELECT outbox_enqueue('account', 'account-' || account, 'Booked', to_jsonb(entry)) FROM entry";

/// A row of a ledger, and the payload of its message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, sqlx::FromRow)]
pub(crate) struct Entry {
    pub(crate) account: i32,
    /// Counts from 1 within the account, in commit order.
    pub(crate) sequence: i32,
    /// Random, so that a rolled-back entry differs from the one that reuses its sequence.
    pub(crate) cents: i32,
}

impl Entry {
    pub(crate) async fn insert(self, tx: &mut PgConnection) -> sqlx::Result<()> {
        let insert = sqlx::query("INSERT INTO ledger (account, sequence, cents) VALUES ($1, $2, $3)");
        insert.bind(self.account).bind(self.sequence).bind(self.cents).execute(tx).await.map(drop)
    }
}

/// In the order of writing.
pub(crate) async fn read(pool: &PgPool) -> Vec<Entry> {
    sqlx::query_as("SELECT * FROM ledger ORDER BY position").fetch_all(pool).await.unwrap()
}
