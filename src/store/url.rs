//! Parses the database URL without ever printing a part that may be secret.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Seek as _};
use std::net::IpAddr;
use std::path::Path;

use sqlx::postgres::{PgConnectOptions, PgSslMode};
use url::form_urlencoded;

use super::error::StoreError;
use super::tls::{self, Wishes};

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

/// Parameters of libpq that providers print, and that change only how TLS is set up.
const WITHOUT_EFFECT: [&str; 3] = ["sslnegotiation", "sslsni", "sslcompression"];

/// The limit for a certificate or key file. The driver would read any amount.
const MAX_PEM_BYTES: u64 = 8 << 20;

/// Returns the connection options and the `schema` parameter, a convention from Prisma.
pub(crate) fn read(url: &str) -> Result<(PgConnectOptions, Option<String>), StoreError> {
    let Filtered { for_driver, schema, wishes } = filter(url)?;
    let options = wishes.apply(for_driver.parse().map_err(|_| StoreError::Url)?);
    Ok((options, schema))
}

/// The parts of a URL.
pub(super) struct Filtered {
    /// The URL with only the driver's parameters.
    pub(super) for_driver: String,
    schema: Option<String>,
    pub(super) wishes: Wishes,
}

/// Separates the driver's parameters from the others.
///
/// A URL parser cannot do this: it rejects libpq's empty host, and ends the query at a `#` in the
/// value of another tool's parameter.
pub(super) fn filter(url: &str) -> Result<Filtered, StoreError> {
    let (protocol, rest) = url.trim().split_once("://").ok_or(StoreError::Url)?;
    let (authority, rest) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));

    let protocol = protocol.to_ascii_lowercase();
    if protocol.starts_with("jdbc:") {
        // Its parameters have other names, and one that is ignored could select another schema.
        return Err(StoreError::UrlProtection("jdbc:".to_owned()));
    }
    // SQLAlchemy appends its driver, as in `postgresql+psycopg`.
    let protocol = protocol.split_once('+').map_or(&*protocol, |(dialect, _driver)| dialect);

    // An @ after the host means that an unescaped character in the password ended the authority
    // early. The rest of the password would show up in errors as a port, database or parameter.
    if !matches!(protocol, "postgres" | "postgresql") || rest.contains('@') {
        return Err(StoreError::Url);
    }
    if authority.rsplit('@').next().is_some_and(|hosts| hosts.contains(',') && !hosts.starts_with('%')) {
        return Err(StoreError::UrlProtection("host".to_owned()));
    }

    let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, mut parameters) = without_empty_host(authority);
    let (mut schema, mut is_in_fragment) = (None, path.contains('#'));
    let mut given = BTreeMap::new();

    for parameter in query.split('&') {
        // libpq reads the first so too, and asyncpg the others.
        let parameter = match parameter {
            "ssl=true" | "ssl=require" => "sslmode=require",
            "ssl=verify-ca" => "sslmode=verify-ca",
            "ssl=verify-full" => "sslmode=verify-full",
            other => other,
        };
        let Some((name, value)) = form_urlencoded::parse(before_hash(parameter).as_bytes()).next() else { continue };

        let is_known = KNOWN.contains(&&*name) || name.starts_with("options");
        let is_tls = name.to_ascii_lowercase().starts_with("ssl");
        given.insert(name.to_string(), value.to_string());
        if WITHOUT_EFFECT.contains(&&*name) || tls::raises_mode(&name) {
            continue;
        }

        if name == "schema" {
            schema = Some(value.into_owned()).filter(|schema| !schema.is_empty());
        } else if is_known && !is_in_fragment {
            if !is_valid(&name, &value) {
                return Err(StoreError::UrlProtection(name.into_owned()));
            }
            if is_tls
                && !name.ends_with("mode")
                && let Some(line) = skipped_pem_line(&value)
            {
                tracing::warn!(
                    parameter = &*name,
                    line,
                    "ignoring a certificate or key whose BEGIN does not start a line"
                );
            }
            parameters.push(before_hash(parameter).to_owned());
            is_in_fragment = parameter.contains('#');
        } else if is_tls && !is_known {
            // A misspelled sslmode must not result in an unencrypted connection.
            return Err(StoreError::UrlProtection(name.escape_debug().to_string()));
        } else if is_tls && !matches!(&*value, "disable" | "allow" | "prefer") {
            return Err(StoreError::UrlProtection("#".to_owned()));
        } else if is_known {
            tracing::warn!(parameter = &*name, "ignoring a parameter after a # in the database URL");
        } else {
            tracing::warn!(parameter = &*name, "ignoring an unknown parameter in the database URL");
        }
    }

    let for_driver = format!("postgres://{authority}{}?{}", before_hash(path), parameters.join("&"));
    Ok(Filtered { for_driver, schema, wishes: Wishes::new(&given) })
}

fn before_hash(text: &str) -> &str {
    text.split_once('#').map_or(text, |(before, _)| before)
}

/// libpq allows a user, password and port without a host. The driver needs them as parameters.
fn without_empty_host(authority: &str) -> (&str, Vec<String>) {
    let (credentials, address) = authority.rsplit_once('@').unwrap_or(("", authority));
    let ("", port) = address.split_once(':').unwrap_or((address, "")) else { return (authority, Vec::new()) };
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let given =
        [("user", user), ("password", password), ("port", port)].into_iter().filter(|(_, value)| !value.is_empty());
    ("", given.map(|(name, value)| format!("{name}={}", value.replace('+', "%2B").replace('&', "%26"))).collect())
}

/// The driver's own errors do not name the parameter, and may quote its value.
fn is_valid(name: &str, value: &str) -> bool {
    match name {
        "sslmode" | "ssl-mode" => value.parse::<PgSslMode>().is_ok(),
        "host" => value.starts_with('/') || !value.contains(','),
        "port" => value.parse::<u16>().is_ok(),
        "hostaddr" => value.parse::<IpAddr>().is_ok(),
        "statement-cache-capacity" => value.parse::<usize>().is_ok(),
        // The driver reports a file that cannot be read.
        _ if name.starts_with("ssl") => !is_too_large(value).unwrap_or(false),
        _ => true,
    }
}

fn is_too_large(path: &str) -> io::Result<bool> {
    let mut file = File::open(path)?;
    // Fails for a pipe, whose contents must be left to the driver.
    file.seek(io::SeekFrom::Start(MAX_PEM_BYTES))?;
    Ok(file.read(&mut [0])? > 0)
}

/// The number of a line whose PEM section the driver skips, as in files that were joined without a newline.
/// The file is not repaired in memory, because the driver reads it again after a renewal.
fn skipped_pem_line(path: &str) -> Option<usize> {
    // A pipe can be read only once.
    let bytes = Path::new(path).is_file().then(|| std::fs::read(path))?.ok()?;
    let is_skipped = |line: &str| !line.starts_with('#') && line.rfind("-----BEGIN ").is_some_and(|at| at > 0);
    String::from_utf8_lossy(&bytes).lines().position(is_skipped).map(|index| index + 1)
}

/// `user@host:port/database` or `user@[socket]/database`, without the password.
pub(crate) fn target(options: &PgConnectOptions) -> String {
    format!("{}@{}", options.get_username(), place(options))
}

/// The same without the user.
pub(super) fn place(options: &PgConnectOptions) -> String {
    let (host, port) = (options.get_host(), options.get_port());
    let database = options.get_database().unwrap_or(options.get_username());
    let directory = options.get_socket().map(AsRef::as_ref).or_else(|| host.starts_with('/').then(|| Path::new(host)));
    match directory {
        Some(directory) => format!("[{}/.s.PGSQL.{port}]/{database}", directory.display()),
        None => format!("{host}:{port}/{database}"),
    }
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
    fn a_hash_in_an_unknown_parameter_hides_nothing() {
        let (options, schema) = read("postgres://db/shop?tag=a#b&sslmode=require&schema=app").unwrap();
        assert!(matches!(options.get_ssl_mode(), PgSslMode::Require));
        assert_eq!(schema.as_deref(), Some("app"));
    }

    #[test]
    fn the_urls_that_providers_and_frameworks_print_are_read() {
        for (url, mode) in [
            ("postgresql://ann@db/shop?sslmode=verify-full&sslrootcert=system&sslnegotiation=direct", "VerifyFull"),
            ("postgresql://ann@db/shop?sslmode=verify-ca&sslrootcert=system", "VerifyFull"),
            ("postgresql://ann@db/shop?sslmode=require&channel_binding=require", "VerifyFull"),
            ("postgresql+psycopg://ann@db/shop?ssl=true", "Require"),
            ("postgresql+asyncpg://ann@db/shop?ssl=verify-full", "VerifyFull"),
        ] {
            let (options, _) = read(url).unwrap();
            assert_eq!((options.get_host(), &*format!("{:?}", options.get_ssl_mode())), ("db", mode), "{url}");
        }
    }

    #[test]
    fn the_mode_gives_all_that_the_url_asks_for() {
        for (parameters, mode) in [
            ("sslmode=require&sslrootcert=ca.pem", "VerifyFull"),
            ("sslrootcert=ca.pem", "VerifyFull"),
            ("sslmode=verify-ca&sslrootcert=ca.pem", "VerifyCa"),
            ("host=10.0.0.7&sslrootcert=ca.pem", "VerifyCa"),
            ("sslrootcert=system", "VerifyFull"),
            ("sslmode=verify-ca&channel_binding=require", "VerifyFull"),
            ("require_auth=scram-sha-256", "VerifyFull"),
            ("requiressl=1", "Require"),
            ("sslmode=require&sslrootcert=&channel_binding=prefer", "Require"),
            ("sslmode=disable&sslrootcert=ca.pem", "Disable"),
            ("host=/run/postgresql&sslrootcert=ca.pem", "Prefer"),
        ] {
            let (options, _) = read(&format!("postgres://db/shop?{parameters}")).unwrap();
            assert_eq!(format!("{:?}", options.get_ssl_mode()), mode, "{parameters}");
        }
    }

    #[test]
    fn a_jdbc_url_is_named() {
        let error = refused("jdbc:postgresql://db/shop?user=ann&password=hunter2");
        assert!(error.contains("is a JDBC URL") && !error.contains("hunter2"), "{error}");
    }

    #[test]
    fn a_fragment_is_ignored() {
        for end in ["#env=prod", "?sslmode=require#env=prod", "?port=1#&dbname=old", "#?sslmode=disable"] {
            assert_eq!(target(&read(&format!("postgres://ann@db:1/shop{end}")).unwrap().0), "ann@db:1/shop");
        }
    }

    #[test]
    fn a_fragment_may_not_hide_tls() {
        assert!(refused("postgres://db/shop?application_name=a#1&sslmode=require").contains("%23"));
    }

    #[test]
    fn an_invalid_value_is_reported_by_its_parameter() {
        for name in ["sslmode", "port", "hostaddr", "statement-cache-capacity"] {
            let error = refused(&format!("postgres://db/shop?{name}=hunter2"));
            assert!(error.contains(&format!("invalid value for `{name}`")) && !error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn credentials_and_a_port_need_no_host() {
        let (options, _) = read("postgres://a+b&c%40:p@:6543/shop?host=/tmp").unwrap();
        assert_eq!(target(&options), "a+b&c@@[/tmp/.s.PGSQL.6543]/shop");
    }

    #[test]
    fn encoded_values_reach_the_driver_unchanged() {
        let (options, _) = read("postgres:///shop?host=/run/pg&user=a%2Bb%20%26%40%25&options[jit]=off").unwrap();
        assert_eq!(options.get_socket().unwrap().to_str(), Some("/run/pg"));
        assert_eq!((options.get_username(), options.get_options()), ("a+b &@%", Some("-c jit=off")));
    }
}
