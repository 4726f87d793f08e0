//! How a suggested command names a database and a schema, so that it works when it is pasted.

use super::shell::shell_word;

const OWN_VARIABLE: &str = "DATABASE_URL";

/// Where a database's URL is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum UrlSource {
    Variable(String),
    File(String),
}

/// An outbox or inbox, as a command line selects it.
#[derive(Clone, Debug)]
pub(crate) struct Locator {
    /// Set for a service of `outbox.toml`, whose name is then enough.
    pub(crate) service: Option<String>,
    /// The typed options without which that service is not found, such as `--config`.
    pub(crate) service_options: Vec<String>,
    pub(crate) url: UrlSource,
    /// `DATABASE_URL_FILE` is set, and would take precedence over another database's variable.
    pub(crate) has_file_variable: bool,
    pub(crate) uses_rds_iam: bool,
    pub(crate) schema: Option<String>,
}

impl Locator {
    pub(crate) fn in_schema(&self, schema: &str) -> Self {
        Self { schema: Some(schema.to_owned()), ..self.clone() }
    }

    /// The command line that runs `subcommand` here, in backticks.
    pub(crate) fn command(&self, subcommand: &str) -> String {
        format!("`{} {subcommand}`", self.program())
    }

    /// The command line that compares this outbox with `consumer`, in backticks. `more` is appended.
    pub(crate) fn reconcile(&self, consumer: &Self, more: &str) -> String {
        if self.service.is_some() && consumer.service.is_some() {
            return consumer.command(&format!("reconcile{more}"));
        }
        let mut words = Vec::new();
        // First, since the producer's assignment can replace the variable that this one reads.
        if let UrlSource::Variable(name) = &consumer.url {
            words.push(format!("CONSUMER_DATABASE_URL=\"${name}\""));
        }
        words.push(Self { service: None, ..self.clone() }.program());
        words.push("reconcile".to_owned());
        if let UrlSource::File(path) = &consumer.url {
            words.push(option("consumer-database-url-file", path));
        }
        if consumer.uses_rds_iam != self.uses_rds_iam {
            words.push(option("consumer-database-auth", if consumer.uses_rds_iam { "rds-iam" } else { "password" }));
        }
        words.extend(consumer.schema.iter().map(|schema| option("consumer-schema", schema)));
        format!("`{}{more}`", words.join(" "))
    }

    /// A command line up to its subcommand.
    fn program(&self) -> String {
        let mut words = Vec::new();
        if let Some(service) = &self.service {
            words.push("outbox".to_owned());
            words.extend(self.service_options.iter().cloned());
            words.push(option("service", service));
        } else {
            match &self.url {
                UrlSource::Variable(name) if name == OWN_VARIABLE => words.push("outbox".to_owned()),
                UrlSource::Variable(name) => {
                    words.extend(self.has_file_variable.then(|| "DATABASE_URL_FILE=".to_owned()));
                    words.push(format!("{OWN_VARIABLE}=\"${name}\" outbox"));
                }
                UrlSource::File(path) => words.push(format!("outbox {}", option("database-url-file", path))),
            }
            words.extend(self.uses_rds_iam.then(|| option("database-auth", "rds-iam")));
        }
        words.extend(self.schema.iter().map(|schema| option("schema", schema)));
        words.join(" ")
    }
}

/// `--name=value`, quoted for a shell.
pub(crate) fn option(name: &str, value: &str) -> String {
    format!("--{name}={}", shell_word(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn by_url(url: UrlSource, schema: &str) -> Locator {
        let schema = Some(schema.to_owned());
        Locator {
            service: None,
            service_options: Vec::new(),
            url,
            has_file_variable: false,
            uses_rds_iam: false,
            schema,
        }
    }

    fn by_variable(name: &str, schema: &str) -> Locator {
        by_url(UrlSource::Variable(name.to_owned()), schema)
    }

    #[test]
    fn another_database_replaces_both_own_variables() {
        let orders = Locator { has_file_variable: true, ..by_variable("ORDERS_DATABASE_URL", "public") };
        assert_eq!(
            orders.command("holds"),
            "`DATABASE_URL_FILE= DATABASE_URL=\"$ORDERS_DATABASE_URL\" outbox --schema=public holds`"
        );
    }

    #[test]
    fn a_path_is_one_word() {
        let orders = by_url(UrlSource::File("my url".to_owned()), "public");
        assert_eq!(orders.command("holds"), "`outbox --database-url-file='my url' --schema=public holds`");
    }

    #[test]
    fn the_own_database_can_be_the_consumer() {
        let orders = by_variable("ORDERS_DATABASE_URL", "public");
        assert_eq!(
            orders.reconcile(&by_variable(OWN_VARIABLE, "inbox"), ""),
            "`CONSUMER_DATABASE_URL=\"$DATABASE_URL\" DATABASE_URL=\"$ORDERS_DATABASE_URL\" outbox --schema=public \
             reconcile --consumer-schema=inbox`"
        );
    }
}
