//! A database of the demo's own, so that nobody's tables are touched.

use std::str::FromStr as _;

use anyhow::{Context as _, Result};
use sqlx::postgres::PgConnectOptions;
use sqlx::{AssertSqlSafe, ConnectOptions as _, Connection as _, PgConnection};

pub(crate) struct Scratch {
    admin: PgConnection,
    server: PgConnectOptions,
    name: String,
}

impl Scratch {
    pub(crate) async fn create(database_url: &str) -> Result<Self> {
        let server = PgConnectOptions::from_str(database_url).context("DATABASE_URL is not a PostgreSQL URL")?;
        let mut admin = PgConnection::connect_with(&server)
            .await
            .with_context(|| format!("cannot connect to PostgreSQL at {}:{}", server.get_host(), server.get_port()))?;
        let name = format!("outbox_demo_{:016x}", rand::random::<u64>());
        execute(&mut admin, format!("CREATE DATABASE {name}"))
            .await
            .context("cannot create the demo's database: the role in DATABASE_URL needs CREATEDB")?;
        Ok(Self { admin, server, name })
    }

    /// The database's name, which also names this run.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn options(&self) -> PgConnectOptions {
        self.server.clone().database(&self.name)
    }

    /// For other processes.
    pub(crate) fn url(&self) -> String {
        self.options().to_url_lossy().to_string()
    }

    pub(crate) async fn drop(mut self) -> Result<()> {
        // FORCE: a killed dispatcher's connections can outlive it for a moment.
        execute(&mut self.admin, format!("DROP DATABASE {} WITH (FORCE)", self.name))
            .await
            .with_context(|| format!("cannot drop the demo's database {}: drop it manually", self.name))?;
        self.admin.close().await.context("cannot close the connection to PostgreSQL")
    }
}

async fn execute(connection: &mut PgConnection, sql: String) -> Result<(), sqlx::Error> {
    sqlx::raw_sql(AssertSqlSafe(sql)).execute(connection).await.map(|_| ())
}
