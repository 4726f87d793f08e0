use diesel::prelude::*;
use diesel::sql_types::{BigInt, Text};
use ordered_outbox::service::{Outbox, Statement};

use crate::{PAID, Paid};

pub fn check_out(connection: &mut PgConnection, order_id: &str, paid: &Paid) -> anyhow::Result<()> {
    connection.transaction(|tx| {
        diesel::insert_into(orders::table)
            .values((orders::id.eq(order_id), orders::receipt.eq(&paid.receipt), orders::cents.eq(paid.cents)))
            .execute(tx)?;
        let statement = Outbox::new().statement([PAID.message(order_id, paid)?])?;
        diesel::sql_query(statement.sql()).bind::<Text, _>(statement.parameter()).execute(tx)?;
        Ok(())
    })
}

/// For a caller that needs the ids of its messages. Call it inside `Connection::transaction`.
pub fn enqueue(tx: &mut PgConnection, statement: &Statement) -> QueryResult<Vec<i64>> {
    let rows = diesel::sql_query(statement.sql()).bind::<Text, _>(statement.parameter()).load::<Enqueued>(tx)?;
    Ok(rows.iter().map(|row| row.id).collect())
}

#[derive(QueryableByName)]
struct Enqueued {
    #[diesel(sql_type = BigInt)]
    id: i64,
}

diesel::table! {
    orders {
        id -> Text,
        receipt -> Text,
        cents -> BigInt,
    }
}
