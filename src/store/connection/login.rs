//! Login: where the database is and how to log in, asked again when a server refuses what was right before.

use std::error::Error;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use sqlx::PgPool;
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use tokio::time::Instant;
use tracing::subscriber::NoSubscriber;

use super::url;
use crate::store::StoreError;

/// Whoever is asked may fail in any way. What he says of it is shown to people, so it must hold no secret.
pub type Said<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// How long a password that was made for one login is used. An RDS token lives 15 minutes.
const PASSWORD_TTL: Duration = Duration::from_mins(10);

/// Who logs in where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// Name or address of the server.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// The role.
    pub user: String,
}

type Url = dyn Fn() -> Said<String> + Send + Sync;
type Password = dyn Fn(Account) -> BoxFuture<'static, Said<String>> + Send + Sync;

/// Where a database is, and how to log in.
#[derive(Clone)]
pub struct Login {
    url: Arc<Url>,
    password: Option<Arc<Password>>,
    pub(in crate::store) is_pooled: bool,
    pub(in crate::store) schema: Option<String>,
}

/// What it answers is secret.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("makes_passwords", &self.password.is_some()).finish_non_exhaustive()
    }
}

impl Login {
    /// Whether somebody could log in by this URL, without asking a server.
    ///
    /// # Errors
    /// [`StoreError::Url`] or [`StoreError::UrlProtection`].
    pub fn check_url(url: &str) -> Result<(), StoreError> {
        // what is only remarkable is logged once, when the URL is used
        tracing::subscriber::with_default(NoSubscriber::default(), || url::read(url).map(drop))
    }

    /// By a URL that is asked for once, and again each time a server refuses the login.
    pub fn new(url: impl Fn() -> Said<String> + Send + Sync + 'static) -> Self {
        Self { url: Arc::new(url), password: None, is_pooled: false, schema: None }
    }

    /// With a password made for the occasion, as an RDS token: it is asked for again before it is 10 minutes old. It is sent
    /// through TLS or not at all.
    #[must_use]
    pub fn with_password<F>(self, password: impl Fn(Account) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Said<String>> + Send + 'static,
    {
        Self { password: Some(Arc::new(move |account| Box::pin(password(account)))), ..self }
    }

    /// Through a pooler in transaction mode (`PgBouncer`), even if it does not seem to be one.
    #[must_use]
    pub fn through_pooler(self) -> Self {
        Self { is_pooled: true, ..self }
    }

    /// To the outbox in this schema, whatever the URL or the role's `search_path` say.
    #[must_use]
    pub fn in_schema(self, schema: impl Into<String>) -> Self {
        Self { schema: Some(schema.into()), ..self }
    }

    /// How to connect, and the schema that was asked for.
    pub(in crate::store) async fn options(&self) -> Result<(PgConnectOptions, Option<String>), StoreError> {
        let unknown = |source| StoreError::Connect { target: "?".into(), source: sqlx::Error::Configuration(source) };
        let (options, schema) = url::read(&(self.url)().map_err(unknown)?)?;
        let schema = self.schema.clone().or(schema);
        // poolers refuse it as a startup parameter, and what is read here has no use for it
        let options = options.application_name("outbox").extra_float_digits(None);
        let Some(password) = &self.password else { return Ok((options, schema)) };
        let (host, port, user) = (options.get_host(), options.get_port(), options.get_username());
        let account = Account { host: host.to_owned(), port, user: user.to_owned() };
        let target = url::target(&options);
        let password = password(account).await;
        let password =
            password.map_err(|source| StoreError::Connect { target, source: sqlx::Error::Configuration(source) })?;
        let is_weak = matches!(options.get_ssl_mode(), PgSslMode::Disable | PgSslMode::Allow | PgSslMode::Prefer);
        let options = if is_weak { options.ssl_mode(PgSslMode::Require) } else { options };
        Ok((options.password(&password), schema))
    }
}

/// Keeps the login of a pool right.
#[derive(Debug)]
pub(in crate::store) struct Renewal {
    login: Login,
    /// Through a pooler in transaction mode.
    is_pooled: bool,
    asked: Mutex<Instant>,
}

impl Renewal {
    pub(in crate::store) fn new(login: Login, is_pooled: bool) -> Self {
        Self { login, is_pooled, asked: Mutex::new(Instant::now()) }
    }

    /// Whether new connections need a newer password.
    pub(in crate::store) fn is_due(&self) -> bool {
        let asked = *self.asked.lock().unwrap_or_else(PoisonError::into_inner);
        self.login.password.is_some() && asked.elapsed() >= PASSWORD_TTL
    }

    /// Asks anew, for all connections that are opened from now on.
    pub(in crate::store) async fn renew(&self, pool: &PgPool) -> Result<(), sqlx::Error> {
        let (options, _) = self.login.options().await.map_err(|error| sqlx::Error::Configuration(error.into()))?;
        pool.set_connect_options(if self.is_pooled { options.statement_cache_capacity(0) } else { options });
        *self.asked.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
        Ok(())
    }
}

/// Whether the server does not accept who logs in (SQLSTATE class 28).
pub(in crate::store) fn is_refused(error: &sqlx::Error) -> bool {
    error.as_database_error().and_then(sqlx::error::DatabaseError::code).is_some_and(|code| code.starts_with("28"))
}
