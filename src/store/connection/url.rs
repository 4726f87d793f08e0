//! Parses the database URL without ever printing a part that may be secret.

use sqlx::ConnectOptions as _;
use sqlx::postgres::PgConnectOptions;
use url::{Position, Url};

use crate::store::StoreError;

/// Parameters that the driver supports. It would log any other with its value, which may be a
/// password.
const KNOWN: [&str; 17] = [
    "sslmode",
    "ssl-mode",
    "sslrootcert",
    "ssl-root-cert",
    "ssl-ca",
    "sslcert",
    "ssl-cert",
    "sslkey",
    "ssl-key",
    "host",
    "hostaddr",
    "port",
    "dbname",
    "user",
    "password",
    "application_name",
    "statement-cache-capacity",
];

/// Returns the connection options and the `schema` parameter, a convention from Prisma.
pub(in crate::store) fn read(url: &str) -> Result<(PgConnectOptions, Option<String>), StoreError> {
    let url = Url::parse(url).map_err(|_| StoreError::Url)?;
    let is_postgres = matches!(url.scheme(), "postgres" | "postgresql") && url.has_authority();
    // An @ after the host means that an unescaped character in the password ended the authority
    // early. The rest of the password would show up in errors as a port, database or parameter.
    let splits_password = url[Position::BeforePath..].contains('@');
    // Parameters after an unescaped #, such as sslmode, would be silently ignored.
    let hides_parameters = url.fragment().is_some_and(|fragment| fragment.contains('='));
    if !is_postgres || splits_password || hides_parameters {
        return Err(StoreError::Url);
    }
    let (mut for_driver, mut schema) = (url.clone(), None);
    for_driver.set_query(None);
    for (name, value) in url.query_pairs() {
        if name == "schema" {
            schema = Some(value.into_owned()).filter(|schema| !schema.is_empty());
        } else if KNOWN.contains(&&*name) || name.starts_with("options") {
            for_driver.query_pairs_mut().append_pair(&name, &value);
        } else if name.to_ascii_lowercase().starts_with("ssl") {
            // A misspelled sslmode must not result in an unencrypted connection.
            return Err(StoreError::UrlProtection(name.escape_debug().to_string()));
        } else {
            tracing::warn!(parameter = &*name, "ignoring an unknown parameter in the database URL");
        }
    }
    let options = PgConnectOptions::from_url(&for_driver).map_err(|_| StoreError::Url)?;
    Ok((options, schema))
}

/// `user@host:port/database`, without the password.
pub(in crate::store) fn target(options: &PgConnectOptions) -> String {
    let (user, host, port) = (options.get_username(), options.get_host(), options.get_port());
    format!("{user}@{host}:{port}/{}", options.get_database().unwrap_or(user))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(url: &str) -> String {
        read(url).unwrap_err().to_string()
    }

    #[test]
    fn a_url_is_read_with_its_parameters_and_without_those_that_nobody_knows() {
        let url =
            "postgresql://ann:a%40b%2F@db:6543/shop?connect_timeout=5&sslmode=verify-full&user=bob&schema=my%20outbox";
        let (options, schema) = read(url).unwrap();
        assert_eq!(schema.as_deref(), Some("my outbox"));
        assert_eq!((options.get_host(), options.get_port()), ("db", 6543));
        assert_eq!((options.get_username(), options.get_database()), ("bob", Some("shop")));
        assert!(matches!(options.get_ssl_mode(), sqlx::postgres::PgSslMode::VerifyFull));
    }

    #[test]
    fn a_password_with_a_character_that_ends_the_servers_name_is_never_taken_for_something_else() {
        for character in ['/', '?', '#'] {
            let url = format!("postgres://ann:12{character}hunter2@db/shop");
            assert_eq!(refused(&url), StoreError::Url.to_string());
        }
    }

    #[test]
    fn a_protection_that_is_not_known_is_refused_and_its_value_is_not_shown() {
        for name in ["ssl_mode", "sslpassword", "SSLMODE", "sslcrl"] {
            let error = refused(&format!("postgres://ann@db/shop?{name}=hunter2"));
            assert!(error.contains(name) && !error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn parameters_after_a_hash_are_rejected() {
        assert!(matches!(read("postgres://db/shop?tag=a#b&sslmode=require"), Err(StoreError::Url)));
    }

    #[test]
    fn encoded_values_reach_the_driver_unchanged() {
        let (options, _) = read("postgres:///shop?host=/run/pg&user=a%2Bb%20%26%40%25&options[jit]=off").unwrap();
        assert_eq!(options.get_socket().unwrap().to_str(), Some("/run/pg"));
        assert_eq!((options.get_username(), options.get_options()), ("a+b &@%", Some("-c jit=off")));
    }
}
