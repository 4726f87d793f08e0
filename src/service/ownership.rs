//! Which outbox and inbox belong to a service.

use super::builder::Service;
use super::error::{Error, ErrorKind};
use crate::display::sentence::safe;
use crate::registry::services::{self, Admission};
use crate::runtime::listing::Listing;
use crate::store::Store;

impl Service {
    /// How the builder lists the outbox or inbox in this schema.
    pub(super) fn listing(&self, schema: &str, is_inbox: bool) -> Listing {
        Listing {
            service: self.name.clone(),
            former_names: self.former_names.clone(),
            schema: schema.to_owned(),
            is_inbox,
            other_schemas: Vec::new(),
            allows_another: self.allows_another_schema,
            is_in_file: false,
        }
    }

    /// Adds what the builder says to the file's listing.
    #[cfg(feature = "config-file")]
    pub(super) fn completed(&self, of_file: Listing) -> Listing {
        let allows_another = of_file.allows_another || self.allows_another_schema;
        Listing { former_names: self.former_names.clone(), allows_another, ..of_file }
    }

    /// Fails if the listed schema, which `store` has opened, would replace another.
    pub(super) async fn ensure_nothing_is_left(&self, listing: &Listing, store: &Store) -> Result<(), Error> {
        match Box::pin(listing.check(store, &self.login(&listing.schema))).await {
            Ok(None) => Ok(()),
            Ok(Some(problem)) => Err(ErrorKind::Configuration.because(safe(&problem.finding))),
            Err(error) => Err(ErrorKind::Database.because(error)),
        }
    }

    /// Records that the service lists this outbox or inbox.
    pub(super) async fn record_in(&self, store: &Store) -> Result<(), Error> {
        services::record(store, &self.name).await.map_err(|error| ErrorKind::Database.because(error))
    }

    /// Makes the inbox in this schema the service's. Fails if it belongs to another.
    pub(super) async fn take_inbox(&self, store: &Store, schema: &str) -> Result<(), Error> {
        let admission = services::admit(store, &self.name, &self.former_names, self.may_share_inbox).await;
        let Admission::Refused(owners) = admission.map_err(|error| ErrorKind::Database.because(error))? else {
            return Ok(());
        };

        let name = &self.name;
        Err(ErrorKind::Configuration.because(safe(&format!(
            "the inbox in schema {schema} belongs to {}, so each event would reach only one of the services: give \
             {name} its own, with `inbox_schema` or as [service.{name}.inbox.SCHEMA] in outbox.toml. If the service \
             was renamed, call `former_name`. If both have the same functions on purpose, call `share_inbox`",
            owners.join(" and ")
        ))))
    }
}
