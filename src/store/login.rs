//! Database credentials, refreshed when the server rejects them.

use std::error::Error;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use sha2::{Digest as _, Sha256};
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use sqlx::{ConnectOptions as _, PgPool};
use tokio::time::Instant;
use tracing::subscriber::NoSubscriber;

use super::certificates::CertificateFiles;
use super::error::{DEFAULT_SETTING, PROTOCOL_VIOLATION, StoreError, failed};
use super::tls::{self, Wishes};
use super::{Store, url};

/// The result of a URL or password callback. The error is displayed, so it must not contain a
/// secret.
pub type Said<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// How long a generated password is reused. An RDS token is valid for 15 minutes.
const PASSWORD_TTL: Duration = Duration::from_mins(10);

/// The server and role for which a password is requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// Name or address of the server.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// The role.
    pub user: String,
}

/// Equal for logins whose connections are interchangeable, apart from their schema. It is a digest
/// of the whole URL, since any part can select another server, even the password.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Address([u8; 32]);

type Url = dyn Fn() -> Said<String> + Send + Sync;
type Password = dyn Fn(Account) -> BoxFuture<'static, Said<String>> + Send + Sync;

#[derive(Clone)]
enum Origin {
    Url(Arc<Url>),
    /// The connect options of the application's pool, which the application may replace.
    Pool(PgPool),
}

/// A database's address and credentials, for [`Store::log_in_by`](crate::Store::log_in_by).
#[derive(Clone)]
pub struct Login {
    origin: Origin,
    /// Where an error tells the operator to correct it.
    setting: Arc<str>,
    password: Option<Arc<Password>>,
    logs_statements: bool,
    pub(crate) is_pooled: bool,
    pub(super) schema: SchemaChoice,
}

/// Omits the URL and password.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("makes_passwords", &self.password.is_some()).finish_non_exhaustive()
    }
}

impl Login {
    /// Validates a URL without connecting.
    ///
    /// # Errors
    /// [`StoreError::Url`] or [`StoreError::UrlProtection`].
    pub fn check_url(url: &str) -> Result<(), StoreError> {
        // Warnings are logged once, when the URL is used.
        tracing::subscriber::with_default(NoSubscriber::default(), || url::read(url).map(drop))
    }

    /// Like [`check_url`](Self::check_url), for a URL that comes from another setting than `DATABASE_URL`.
    /// The error names that setting.
    pub(crate) fn check_setting(setting: &str, url: &str) -> Result<(), String> {
        if url.is_empty() {
            return Err(format!("{setting} is empty: set it to postgres://user:password@host:5432/database"));
        }
        Self::check_url(url).map_err(|error| error.naming(setting))
    }

    /// Calls `url` on connect, and again whenever the server rejects the credentials.
    pub fn new(url: impl Fn() -> Said<String> + Send + Sync + 'static) -> Self {
        Self::of(Origin::Url(Arc::new(url)), DEFAULT_SETTING)
    }

    /// Connects as this pool does, but logs no statements.
    pub(crate) fn of_pool(pool: PgPool) -> Self {
        Self::of(Origin::Pool(pool), "the options of the pool").without_statement_logs()
    }

    /// Keeps our SQL out of an application's log, where sqlx would quote each slow statement. The
    /// program's own log filter does that.
    pub(crate) fn without_statement_logs(self) -> Self {
        Self { logs_statements: false, ..self }
    }

    fn of(origin: Origin, setting: &str) -> Self {
        let (setting, schema) = (setting.into(), SchemaChoice::default());
        Self { origin, setting, password: None, logs_statements: true, is_pooled: false, schema }
    }

    /// Names the variable or the file that has its URL.
    #[cfg(feature = "config-file")]
    pub(crate) fn read_from(self, setting: &str) -> Self {
        Self { setting: setting.into(), ..self }
    }

    /// The error of a connection to `target` that could not be opened.
    pub(super) fn failure(&self, target: String, source: sqlx::Error) -> StoreError {
        StoreError::Connect { target, setting: self.setting.to_string(), source }
    }

    /// `None` if it has no URL, or that cannot be read now.
    fn url(&self) -> Option<String> {
        match &self.origin {
            Origin::Url(url) => url().ok(),
            Origin::Pool(_) => None,
        }
    }

    /// Uses a short-lived password, such as an RDS IAM token. It is refreshed after 10 minutes and
    /// only ever sent over TLS.
    #[must_use]
    pub fn with_password<F>(self, password: impl Fn(Account) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Said<String>> + Send + 'static,
    {
        Self { password: Some(Arc::new(move |account| Box::pin(password(account)))), ..self }
    }

    /// Assumes a pooler in transaction mode (`PgBouncer`), even if none is detected.
    #[must_use]
    pub fn through_pooler(self) -> Self {
        Self { is_pooled: true, ..self }
    }

    /// Uses the outbox in this schema. Takes precedence over the URL and the role's `search_path`.
    #[must_use]
    pub fn in_schema(mut self, schema: impl Into<String>) -> Self {
        self.schema.explicit = Some(schema.into());
        self
    }

    /// Uses this schema instead of any other, if it already contains an outbox or a consumer.
    #[must_use]
    pub(crate) fn preferring_schema(mut self, schema: impl Into<String>) -> Self {
        self.schema.preferred = Some(schema.into());
        self
    }

    /// `None` if the URL cannot be read now.
    pub(crate) fn address(&self) -> Option<Address> {
        let url = self.url()?;
        // Warnings are logged once, when the URL is used.
        let url = tracing::subscriber::with_default(NoSubscriber::default(), || url::filter(&url)).ok()?.for_driver;
        Some(Address(Sha256::digest(url).into()))
    }

    /// `HOST:PORT/DATABASE`. `None` if the URL cannot be read now.
    pub(crate) fn place(&self) -> Option<String> {
        // Warnings are logged once, when the URL is used.
        let resolved = tracing::subscriber::with_default(NoSubscriber::default(), || self.read()).ok()?;
        Some(url::place(&resolved.options))
    }

    /// `None` if the URL cannot be read now.
    fn wishes(&self) -> Option<Wishes> {
        let url = self.url()?;
        Some(tracing::subscriber::with_default(NoSubscriber::default(), || url::filter(&url)).ok()?.wishes)
    }

    /// Reads the URL, and the password if that is separate.
    pub(super) async fn resolve(&self) -> Result<Resolved, StoreError> {
        let Resolved { options, schema, version } = self.read()?;
        // Poolers reject extra_float_digits as a startup parameter, and no query needs it.
        let options = options.application_name("outbox").extra_float_digits(None);
        let options = if self.logs_statements { options } else { options.disable_statement_logging() };

        let Some(password) = &self.password else { return Ok(Resolved { options, schema, version }) };
        let (host, port, user) = (options.get_host(), options.get_port(), options.get_username());
        let account = Account { host: host.to_owned(), port, user: user.to_owned() };
        let target = url::target(&options);
        let password = password(account).await;
        let password = password.map_err(|source| self.failure(target, sqlx::Error::Configuration(source)))?;
        let is_weak = matches!(options.get_ssl_mode(), PgSslMode::Disable | PgSslMode::Allow | PgSslMode::Prefer);
        let options = if is_weak { options.ssl_mode(PgSslMode::Require) } else { options };
        Ok(Resolved { options: options.password(&password), schema, version })
    }

    fn read(&self) -> Result<Resolved, StoreError> {
        let unknown = |source| self.failure("an unknown address".into(), sqlx::Error::Configuration(source));
        match &self.origin {
            Origin::Url(url) => {
                let url = url().map_err(unknown)?;
                let (options, schema) = url::read(&url)?;
                let wishes = tracing::subscriber::with_default(NoSubscriber::default(), || url::filter(&url))?.wishes;
                let version = Version { certificates: CertificateFiles::new(wishes.files), pool_options: None };
                Ok(Resolved { options, schema, version })
            }
            Origin::Pool(pool) => {
                let current = pool.connect_options();
                let wishes = Wishes::of_options(&current);
                let options = wishes.apply(PgConnectOptions::clone(&current));
                let certificates = CertificateFiles::new(wishes.files);
                Ok(Resolved { options, schema: None, version: Version { certificates, pool_options: Some(current) } })
            }
        }
    }
}

/// What a login says at one moment.
#[derive(Clone)]
pub(super) struct Resolved {
    pub(super) options: PgConnectOptions,
    /// The schema in the URL.
    pub(super) schema: Option<String>,
    pub(super) version: Version,
}

/// What shows that a [`Resolved`] is outdated.
#[derive(Clone)]
pub(super) struct Version {
    certificates: CertificateFiles,
    /// Those of the application's pool, which has a new allocation after each change.
    pool_options: Option<Arc<PgConnectOptions>>,
}

/// Omits the options, which have the password.
impl fmt::Debug for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Version").field("certificates", &self.certificates).finish_non_exhaustive()
    }
}

impl Version {
    fn is_outdated(&mut self, origin: &Origin) -> bool {
        let has_new_options = match (origin, &self.pool_options) {
            (Origin::Pool(pool), Some(options)) => !Arc::ptr_eq(options, &pool.connect_options()),
            _ => false,
        };
        has_new_options || self.certificates.have_changed()
    }
}

impl Store {
    /// Where this store's own connections are not encrypted, or verify less than libpq would.
    pub(crate) async fn tls_weaknesses(&self) -> Vec<String> {
        let wishes = self.renewal.as_ref().and_then(|renewal| renewal.login.wishes()).unwrap_or_default();
        tls::weaknesses(&self.pool.connect_options(), &wishes).await
    }
}

/// Keeps a pool's credentials current.
#[derive(Debug)]
pub(crate) struct Renewal {
    pub(super) login: Login,
    /// Through a pooler in transaction mode.
    is_pooled: bool,
    asked: Mutex<Instant>,
    version: Mutex<Version>,
}

impl Renewal {
    pub(super) fn new(login: Login, is_pooled: bool, version: Version) -> Self {
        Self { login, is_pooled, asked: Mutex::new(Instant::now()), version: Mutex::new(version) }
    }

    /// Whether new connections need a newer password, certificate or other option.
    pub(crate) fn is_due(&self) -> bool {
        let asked = *self.asked.lock().unwrap_or_else(PoisonError::into_inner);
        self.login.password.is_some() && asked.elapsed() >= PASSWORD_TTL
            || self.version.lock().unwrap_or_else(PoisonError::into_inner).is_outdated(&self.login.origin)
    }

    /// Fetches new credentials for future connections.
    pub(crate) async fn renew(&self, pool: &PgPool) -> Result<(), sqlx::Error> {
        let Resolved { options, version, .. } =
            self.login.resolve().await.map_err(|error| sqlx::Error::Configuration(error.into()))?;
        pool.set_connect_options(if self.is_pooled { options.statement_cache_capacity(0) } else { options });
        *self.asked.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
        *self.version.lock().unwrap_or_else(PoisonError::into_inner) = version;
        Ok(())
    }
}

/// Whether authentication failed. PostgreSQL reports SQLSTATE class 28. PgBouncer has one SQLSTATE
/// for all its errors, so only the message identifies these.
pub(crate) fn is_refused(error: &sqlx::Error) -> bool {
    let Some(error) = error.as_database_error() else { return false };
    let code = error.code().unwrap_or_default();
    let is_about_credentials =
        ["auth", "login", "password", "no such user"].iter().any(|word| error.message().contains(word));
    code.starts_with("28") || code == PROTOCOL_VIOLATION && is_about_credentials
}

/// The settings that select a schema, apart from the URL.
#[derive(Clone, Debug, Default)]
pub(super) struct SchemaChoice {
    /// Takes precedence over the URL.
    pub(super) explicit: Option<String>,
    /// Takes precedence over everything, if it contains an installation.
    pub(super) preferred: Option<String>,
}

impl SchemaChoice {
    /// `None` leaves `search_path` unchanged. Queries `catalog` only if there are two candidates.
    pub(super) async fn select(&self, in_url: Option<String>, catalog: &Store) -> Result<Option<String>, StoreError> {
        let named = self.explicit.clone().or(in_url);
        let Some(preferred) = &self.preferred else { return Ok(named) };

        let query = sqlx::query_file_scalar!("src/store/sql/is_installed.sql", preferred);
        let is_installed = query.fetch_one(catalog.executor()).await.map_err(failed("search for the outbox"))?;
        Ok(if is_installed { Some(preferred.clone()) } else { named })
    }
}
