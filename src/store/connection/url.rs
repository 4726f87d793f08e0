//! Url: reads the URL of the database so that no part of it that may be secret is ever printed.

use std::str::FromStr as _;

use sqlx::postgres::PgConnectOptions;

use crate::store::StoreError;

/// What the driver knows. It would log any other parameter with its value, which may be a password.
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

/// What to connect to, and how; and the schema that the URL names, as Prisma writes it.
pub(in crate::store) fn read(url: &str) -> Result<(PgConnectOptions, Option<String>), StoreError> {
    let scheme = ["postgres://", "postgresql://"].into_iter().find(|scheme| url.starts_with(scheme));
    let address = &url[scheme.ok_or(StoreError::Url)?.len()..];
    // Behind the server's name, an @ shows that a character of the password ended the name too early. What follows would
    // be taken for a port, a database or a parameter, and reported as such.
    let server = address.find(['/', '?', '#']).unwrap_or(address.len());
    if address[server..].contains('@') {
        return Err(StoreError::Url);
    }
    let (base, query) = url.split_once('?').unwrap_or((url, ""));
    let (mut parameters, mut place) = (Vec::new(), None);
    for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
        let name = parameter.split('=').next().unwrap_or_default();
        if let Some(named) = parameter.strip_prefix("schema=") {
            place = Some(decoded(named)?).filter(|named| !named.is_empty());
        } else if KNOWN.contains(&name) || name.starts_with("options") {
            parameters.push(parameter);
        } else if name.to_ascii_lowercase().starts_with("ssl") {
            // who misspells sslmode must not get a connection that anybody can read
            return Err(StoreError::UrlProtection(name.to_owned()));
        } else {
            tracing::warn!(parameter = name, "a parameter of the database URL is not known and has no effect");
        }
    }
    let options =
        PgConnectOptions::from_str(&format!("{base}?{}", parameters.join("&"))).map_err(|_| StoreError::Url)?;
    Ok((options, place))
}

/// A value without its percent encoding, as the driver reads those that it knows.
fn decoded(value: &str) -> Result<String, StoreError> {
    let reader = PgConnectOptions::from_str(&format!("postgres://?application_name={value}"));
    let reader = reader.map_err(|_| StoreError::Url)?;
    Ok(reader.get_application_name().unwrap_or_default().to_owned())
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
}
