use ordered_outbox::service::{self, Outbox};
use sea_orm::prelude::*;
use sea_orm::{DatabaseTransaction, DbBackend, Set, Statement, TransactionTrait};

use crate::{PAID, Paid};

pub async fn check_out(db: &DatabaseConnection, order_id: &str, paid: &Paid) -> anyhow::Result<()> {
    let tx = db.begin().await?;
    order::ActiveModel { id: Set(order_id.to_owned()), receipt: Set(paid.receipt.clone()), cents: Set(paid.cents) }
        .insert(&tx)
        .await?;
    let statement = Outbox::new().statement([PAID.message(order_id, paid)?])?;
    let query = Statement::from_sql_and_values(DbBackend::Postgres, statement.sql(), [statement.parameter().into()]);
    tx.execute_raw(query).await?;
    tx.commit().await?;
    Ok(())
}

/// For a caller that needs the ids of its messages.
pub async fn enqueue(tx: &DatabaseTransaction, statement: &service::Statement) -> Result<Vec<i64>, DbErr> {
    let query = Statement::from_sql_and_values(DbBackend::Postgres, statement.sql(), [statement.parameter().into()]);
    let rows = tx.query_all_raw(query).await?;
    rows.iter().map(|row| row.try_get("", "id")).collect()
}

mod order {
    use sea_orm::entity::prelude::*;

    #[derive(Clone, Debug, PartialEq, DeriveEntityModel)]
    #[sea_orm(table_name = "orders")]
    pub struct Model {
        #[sea_orm(primary_key, auto_increment = false)]
        pub id: String,
        pub receipt: String,
        pub cents: i64,
    }

    #[derive(Clone, Copy, Debug, EnumIter, DeriveRelation)]
    pub enum Relation {}

    impl ActiveModelBehavior for ActiveModel {}
}
