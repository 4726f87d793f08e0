//! Where the database is, without a password on the command line.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, IsTerminal as _, Write as _};
use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use clap::Args;

use crate::config::input::values::{bare, database_url};
use crate::config::options::usage::BadUsage;
use crate::display::inbox;
use crate::display::sentence::{sentence, with_causes};
use crate::display::text::one_line;
use crate::model::locator::{Locator, UrlSource};
use crate::publisher::Destination;
use crate::schema::SchemaError;
use crate::store::{Login, Store, StoreError};
use crate::transport::Kind;
use crate::transport::inbox::{InboxName, Logins, members};
use crate::transport::routing::Routing;
use crate::{inspect, schema};

/// Enough for a command that does one thing at a time.
const CONNECTIONS: u32 = 1;

const CONSUMER_URL: &str = "CONSUMER_DATABASE_URL";
const NEW_SHARD_URL: &str = "TO_DATABASE_URL";

/// Where the database is.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Global options")]
pub(crate) struct DatabaseArgs {
    /// File containing the database URL, for example a mounted secret; takes precedence over
    /// `DATABASE_URL`
    #[arg(long, global = true, env = "DATABASE_URL_FILE", hide_env_values = true, value_name = "PATH")]
    database_url_file: Option<OsString>,
    /// Database authentication: `password` (from the URL) or `rds-iam` (a token signed with the AWS
    /// credentials)
    #[arg(long, global = true, env = "OUTBOX_DATABASE_AUTH", hide_env_values = true, value_name = "METHOD")]
    #[arg(value_parser = Auth::parse, default_value = "password")]
    database_auth: Auth,
    /// Schema of the outbox; takes precedence over `?schema=` in the URL and the role's `search_path`
    #[arg(long, global = true, env = "OUTBOX_SCHEMA", hide_env_values = true, value_name = "SCHEMA")]
    schema: Option<String>,
    /// Set for a command's further databases.
    #[arg(skip)]
    origin: Option<Origin>,
    /// Set for a database that `outbox.toml` names.
    #[arg(skip)]
    service: Option<String>,
    /// The databases that `outbox.toml` names.
    #[arg(skip)]
    services: Arc<BTreeMap<String, Location>>,
    /// Set if a Rust service reads the file. It has the logins of the application's pools, by the
    /// name of their service.
    #[arg(skip)]
    application: Option<BTreeMap<String, Login>>,
}

/// Where a service's database URL is.
#[derive(Clone, Debug, Default)]
pub(crate) struct Location {
    /// The default is `NAME_DATABASE_URL`.
    pub(crate) variable: Option<String>,
    pub(crate) file: Option<String>,
    pub(crate) auth: Option<String>,
    /// The typed options that a suggested command needs to find it.
    pub(crate) options: Vec<String>,
}

/// The variable `NAME_DATABASE_ENDING` of a named database.
pub(crate) fn variable_of(name: &str, ending: &str) -> String {
    format!("{}_DATABASE_{ending}", name.to_ascii_uppercase().replace('-', "_"))
}

/// The variable that holds a URL, and the option that replaces it.
#[derive(Clone, Debug)]
struct Origin {
    variable: String,
    option: String,
}

/// How to log in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Auth {
    Password,
    RdsIam,
}

impl Auth {
    fn parse(text: &str) -> Result<Self, &'static str> {
        match bare(text) {
            // a set but empty variable is how a compose file says "not set"
            "password" | "" => Ok(Self::Password),
            "rds-iam" => Ok(Self::RdsIam),
            _ => Err("expected `password` or `rds-iam`"),
        }
    }
}

impl DatabaseArgs {
    /// What a Rust service has in place of the global options.
    pub(crate) fn of_application(service: &str, login: Login) -> Self {
        Self {
            database_url_file: None,
            database_auth: Auth::Password,
            schema: None,
            origin: None,
            service: None,
            services: Arc::default(),
            application: Some(BTreeMap::from([(service.to_owned(), login)])),
        }
    }

    /// Lets a Rust service reach the database of `service` by this login, and not by its URL.
    pub(crate) fn set_login(&mut self, service: &str, login: &Login) {
        self.application.get_or_insert_default().insert(service.to_owned(), login.clone());
    }

    fn login_of_application(&self) -> Option<Login> {
        let login = self.application.as_ref()?.get(self.service.as_ref()?)?.clone();
        Some(self.schema().into_iter().fold(login, Login::in_schema))
    }

    /// The database, if it has the schema that this program needs.
    pub(crate) async fn open(&self) -> anyhow::Result<Store> {
        let store = self.open_unchecked().await?;
        let checked = schema::check_schema(&store).await;
        let is_seen = io::stderr().is_terminal();
        if is_seen || matches!(checked, Err(SchemaError::Unmigrated)) {
            let surroundings = inspect::surroundings(&store).await?;
            // The file says which schema is meant, so an outbox in another one is no remedy.
            if self.service.is_some() && !surroundings.has_outbox {
                anyhow::bail!("{} is not migrated yet: run `outbox migrate`", surroundings.place());
            }
            if let Some(missing) = surroundings.missing() {
                anyhow::bail!(missing);
            }
            // Show which database this terminal is connected to.
            writeln!(io::stderr(), "outbox: {}", one_line(&surroundings.place())).ok();
        }
        checked?;
        Ok(store)
    }

    /// Like `open`, but rejects a read-only server.
    pub(crate) async fn open_to_write(&self) -> anyhow::Result<Store> {
        let store = self.open_unchecked().await?;
        store.check_writable().await?;
        schema::check_schema(&store).await?;
        Ok(store)
    }

    /// The database, whatever its schema.
    pub(crate) async fn open_unchecked(&self) -> anyhow::Result<Store> {
        let store = Store::log_in_by(self.login()?, CONNECTIONS).await?;
        inbox::detect(&store).await?;
        Ok(store)
    }

    /// The credentials. Files are reread and tokens signed again when the server requires new ones.
    pub(crate) fn login(&self) -> anyhow::Result<Login> {
        if let Some(login) = self.login_of_application() {
            return Ok(login);
        }

        let url = self.url()?;
        if let Some(Origin { variable, .. }) = &self.origin {
            Login::check_setting(variable, &url).map_err(BadUsage::new)?;
        }
        self.login_by_url()
    }

    /// Like [`login`](Self::login), but a missing URL fails only the attempts to connect.
    #[cfg_attr(feature = "sqs", expect(clippy::unnecessary_wraps, reason = "it can fail without that feature"))]
    pub(crate) fn login_by_url(&self) -> anyhow::Result<Login> {
        let args = self.clone();
        let file = self.url_file().map(|path| format!("the file {}", path.display()));
        let login = Login::new(move || args.url().map_err(|error| sentence(&error).into()));
        let login = login.read_from(file.as_deref().unwrap_or(self.url_variable()));
        let login = if self.is_in_application() { login.without_statement_logs() } else { login };
        let login = match self.schema.as_deref().filter(|schema| !bare(schema).is_empty()) {
            Some(schema) if schema == bare(schema) => login.in_schema(schema),
            // Version 0.2.0 kept whitespace and quotes in the name of the schema that it created.
            Some(schema) => login.in_schema(bare(schema)).preferring_schema(schema),
            None => login,
        };
        Ok(match self.database_auth {
            Auth::Password => login,
            #[cfg(feature = "sqs")]
            Auth::RdsIam => login.with_password(async |account| {
                let token = super::rds_iam::token(&account.host, account.port, &account.user).await;
                token.map_err(|error| sentence(&error).into())
            }),
            #[cfg(not(feature = "sqs"))]
            Auth::RdsIam => anyhow::bail!("`rds-iam` needs the credentials of AWS: enable the feature `sqs`"),
        })
    }

    /// The credentials of one of several databases. What is not given comes from the global options,
    /// except that a database with its own URL does not inherit the schema.
    pub(crate) fn login_with(
        &self,
        url_file: Option<&str>,
        url_variable: Option<&str>,
        schema: Option<&str>,
    ) -> anyhow::Result<Login> {
        let database = self.other(url_file, url_variable, schema);
        Login::check_setting(url_variable.unwrap_or("DATABASE_URL"), &database.url()?).map_err(BadUsage::new)?;
        database.login()
    }

    /// The database of [`login_with`](Self::login_with).
    pub(crate) fn other(&self, url_file: Option<&str>, url_variable: Option<&str>, schema: Option<&str>) -> Self {
        let mut database = self.clone();
        if url_file.or(url_variable).is_some() {
            database.database_url_file = url_file.map(OsString::from);
            database.origin =
                url_variable.map(|name| Origin { variable: name.to_owned(), option: "url-file".to_owned() });
            database.schema = None;
            database.service = None;
        }
        database.schema = schema.map(str::to_owned).or(database.schema);
        database
    }

    /// The variable that holds its URL, unless a file does.
    pub(crate) fn url_variable(&self) -> &str {
        self.origin.as_ref().map_or("DATABASE_URL", |origin| &origin.variable)
    }

    /// Whether a Rust service reads the file, and not the program.
    const fn is_in_application(&self) -> bool {
        self.application.is_some()
    }

    /// How a suggested command reaches this database and schema.
    pub(crate) fn locator(&self) -> Locator {
        let variable = self.url_variable();
        let file = self.url_file().map(|path| UrlSource::File(path.to_string_lossy().into_owned()));
        let location = self.service.as_ref().and_then(|name| self.services.get(name));
        Locator {
            service: self.service.clone(),
            service_options: location.map_or_default(|location| location.options.clone()),
            url: file.unwrap_or_else(|| UrlSource::Variable(variable.to_owned())),
            has_file_variable: std::env::var_os("DATABASE_URL_FILE").is_some_and(|path| !path.is_empty()),
            uses_rds_iam: self.database_auth == Auth::RdsIam,
            schema: self.schema().map(str::to_owned),
        }
    }

    /// The logins of the inboxes that these routes lead to, if there are any.
    pub(crate) fn inboxes(&self, routing: &Routing, connections: u32) -> anyhow::Result<Option<Logins>> {
        let Some(routes) = routing.to(Kind::Inbox) else { return Ok(None) };
        let login = |place: &str| Ok((Destination::new(place), self.inbox_login(place).context(place.to_owned())?));
        let by_name = routes.places().into_iter().flat_map(members).map(login).collect::<anyhow::Result<_>>()?;
        Ok(Some(Logins { by_name, connections }))
    }

    fn inbox_login(&self, place: &str) -> anyhow::Result<Login> {
        let InboxName { schema, database: name } = InboxName::parse(place).map_err(BadUsage::new)?;
        self.login_by_name(name, Some(schema))
    }

    /// The credentials in `NAME_DATABASE_URL` and its companions, or without a name, the global ones.
    pub(crate) fn login_by_name(&self, name: Option<&str>, schema: Option<&str>) -> anyhow::Result<Login> {
        let Some(name) = name else { return Self { schema: schema.map(str::to_owned), ..self.clone() }.login() };
        let database = self.named(name, schema)?;
        if database.login_of_application().is_none() {
            Login::check_setting(&variable_of(name, "URL"), &database.url()?).map_err(BadUsage::new)?;
        }
        database.login()
    }

    /// The database with this name. Its variables take precedence over `outbox.toml`.
    pub(crate) fn named(&self, name: &str, schema: Option<&str>) -> Result<Self, BadUsage> {
        let [url, file, auth] = ["URL", "URL_FILE", "AUTH"].map(|ending| variable_of(name, ending));
        let value = |variable: &str| std::env::var(variable).ok().filter(|value| !bare(value).is_empty());
        let location = self.services.get(name).cloned().unwrap_or_default();
        let location =
            if value(&url).is_some() { Location { variable: None, file: None, ..location } } else { location };
        let method = value(&auth).or(location.auth).as_deref().map_or(Ok(self.database_auth), Auth::parse);
        Ok(Self {
            database_url_file: std::env::var_os(&file)
                .filter(|it| !it.is_empty())
                .or(location.file.map(OsString::from)),
            database_auth: method.map_err(|remedy| BadUsage::new(format!("{auth} is invalid: {remedy}")))?,
            schema: schema.map(str::to_owned),
            origin: Some(Origin { variable: location.variable.unwrap_or(url), option: file }),
            service: self.services.contains_key(name).then(|| name.to_owned()),
            services: Arc::clone(&self.services),
            application: self.application.clone(),
        })
    }

    pub(crate) fn with_services(self, services: BTreeMap<String, Location>) -> Self {
        Self { services: Arc::new(services), ..self }
    }

    /// Whether a file or `DATABASE_URL` is set.
    pub(crate) fn is_given(&self) -> bool {
        let variable = std::env::var_os("DATABASE_URL").unwrap_or_default();
        self.url_file().is_some() || !database_url(&variable.to_string_lossy()).is_empty()
    }

    pub(crate) fn url_file(&self) -> Option<&OsString> {
        self.database_url_file.as_ref().filter(|path| !path.is_empty())
    }

    /// False also if the database cannot be reached.
    pub(crate) async fn is_inbox(&self) -> bool {
        let Ok(store) = self.open_unchecked().await else { return false };
        let is_inbox = crate::inbox::is_inbox(&store).await.unwrap_or(false);
        store.close().await;
        is_inbox
    }

    /// Whether `--schema` or its variable is set.
    pub(crate) fn has_schema(&self) -> bool {
        self.schema.as_deref().is_some_and(|schema| !bare(schema).is_empty())
    }

    /// The schema for `migrate --print`, whose output must not depend on the database URL.
    pub(crate) fn offline_schema(&self) -> Result<Option<&str>, BadUsage> {
        let schema = self.schema.as_deref().filter(|schema| !schema.is_empty());
        if schema.is_none() && self.url().is_ok_and(|url| url.contains("?schema=") || url.contains("&schema=")) {
            return Err(BadUsage::new("--print does not use `?schema=` in the database URL: pass --schema"));
        }
        Ok(schema)
    }

    /// The schema that `--schema` or its variable names.
    pub(crate) fn schema(&self) -> Option<&str> {
        self.schema.as_deref().map(bare).filter(|schema| !schema.is_empty())
    }

    /// `None` if neither a file nor `DATABASE_URL` is set.
    #[cfg(feature = "console")]
    pub(crate) fn optional_url(&self) -> anyhow::Result<Option<String>> {
        self.is_given().then(|| self.url()).transpose()
    }

    /// Where it is, as the command line or the environment say.
    pub(crate) fn url(&self) -> anyhow::Result<String> {
        // a set but empty variable is how a compose file says "not set"
        if let Some(path) = self.url_file() {
            let verbatim = Path::new(path);
            let stripped = path.to_str().filter(|_| !verbatim.exists()).map(bare);
            return super::url_file::read(stripped.map_or(verbatim, Path::new));
        }
        let (variable, option) = match &self.origin {
            Some(Origin { variable, option }) => (variable.as_str(), option.as_str()),
            None => ("DATABASE_URL", "--database-url-file"),
        };
        match std::env::var(variable) {
            Ok(url) if !database_url(&url).is_empty() => Ok(database_url(&url).to_owned()),
            Err(std::env::VarError::NotUnicode(_)) => {
                Err(BadUsage::new(format!("{variable} is not UTF-8: set it again")).into())
            }
            _ => Err(BadUsage::new(format!(
                "{variable} is not set: set it to postgres://user:password@host:5432/database, or use {option}"
            ))
            .into()),
        }
    }
}

/// Where a consumer's database is, for a command that also reads the producer's.
#[derive(Args, Clone, Debug)]
pub(crate) struct ConsumerDatabaseArgs {
    /// File containing the consumer's database URL; takes precedence over `CONSUMER_DATABASE_URL`
    #[arg(long = "consumer-database-url-file", env = "CONSUMER_DATABASE_URL_FILE", hide_env_values = true)]
    #[arg(value_name = "PATH")]
    url_file: Option<OsString>,
    /// Authentication at the consumer's database [default: as --database-auth]
    #[arg(long, value_name = "METHOD", value_parser = Auth::parse)]
    consumer_database_auth: Option<Auth>,
    /// Schema of the consumer's inbox or marks
    #[arg(long, value_name = "SCHEMA")]
    consumer_schema: Option<String>,
}

impl ConsumerDatabaseArgs {
    /// Whether an option names the consumer. A variable does not count, since it may be left over.
    pub(crate) fn is_typed(&self) -> bool {
        let has_typed_file = self.url_file.is_some() && self.url_file != std::env::var_os("CONSUMER_DATABASE_URL_FILE");
        has_typed_file || self.consumer_database_auth.is_some() || self.consumer_schema.is_some()
    }

    pub(crate) fn database(self, producer: &DatabaseArgs) -> DatabaseArgs {
        DatabaseArgs {
            database_url_file: self.url_file,
            database_auth: self.consumer_database_auth.unwrap_or(producer.database_auth),
            schema: self.consumer_schema,
            origin: Some(Origin {
                variable: CONSUMER_URL.to_owned(),
                option: "--consumer-database-url-file".to_owned(),
            }),
            service: None,
            services: Arc::default(),
            application: None,
        }
    }
}

/// The credentials of a consumer.
pub(crate) fn consumer_login(database: &DatabaseArgs) -> anyhow::Result<Login> {
    if database.login_of_application().is_none() {
        Login::check_setting(database.url_variable(), &database.url()?).map_err(BadUsage::new)?;
    }
    database.login()
}

/// Where the new shard of a move is.
#[derive(Args, Debug)]
pub(crate) struct NewShardArgs {
    /// File containing the new shard's database URL; takes precedence over `TO_DATABASE_URL`
    #[arg(long = "to-url-file", env = "TO_DATABASE_URL_FILE", hide_env_values = true, value_name = "PATH")]
    url_file: Option<OsString>,
    /// Schema of the new shard's outbox
    #[arg(long, value_name = "SCHEMA")]
    to_schema: Option<String>,
}

impl NewShardArgs {
    /// Authenticates by the same method as the old shard.
    pub(crate) async fn open_to_write(self, old: &DatabaseArgs) -> anyhow::Result<Store> {
        let database = DatabaseArgs {
            database_url_file: self.url_file,
            database_auth: old.database_auth,
            schema: self.to_schema,
            origin: Some(Origin { variable: NEW_SHARD_URL.to_owned(), option: "--to-url-file".to_owned() }),
            service: None,
            services: Arc::default(),
            application: None,
        };
        let schema = database.schema.as_ref().map_or_default(|schema| format!(", schema {schema}"));
        let of_new_shard = |problem: String| format!("new shard{schema}: {problem}");
        Login::check_url(&database.url()?).map_err(|error| BadUsage::new(of_new_shard(error.naming(NEW_SHARD_URL))))?;

        let login = database.login()?;
        let failed = |error: StoreError| anyhow::anyhow!(of_new_shard(error.naming(NEW_SHARD_URL)));
        let store = Store::log_in_by(login, CONNECTIONS).await.map_err(failed)?;
        store.check_writable().await.map_err(failed)?;

        schema::check_schema(&store).await.map_err(|error| anyhow::anyhow!(of_new_shard(with_causes(&error))))?;
        Ok(store)
    }
}
