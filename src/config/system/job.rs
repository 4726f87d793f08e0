//! What a process must know of the whole system to run or to migrate one part.

use super::{Part, System, findings};
use crate::config::options::run::Job;
use crate::config::options::usage::BadUsage;
use crate::runtime::listing::Listing;

impl System {
    /// What `run`, `receive` or a Rust service does with this part.
    pub(crate) fn job(&self, part: &Part) -> Result<Job, BadUsage> {
        let mut job = part.job()?;
        job.setup.taken_sources = findings::taken_sources(self, part);
        job.setup.listing = self.listing(part);
        if let Some(transports) = &mut job.setup.transports {
            let with_inbox = part.destinations().filter(|to| !self.readers(part, to).is_empty());
            transports.with_inbox = with_inbox.map(str::to_owned).collect();
        }
        Ok(job)
    }

    /// How the file lists this part. `None` without a file.
    pub(crate) fn listing(&self, part: &Part) -> Option<Listing> {
        let of_service = self.parts().iter().filter(|other| other.service == part.service);
        self.has_file.then(|| Listing {
            service: part.service.clone(),
            former_names: Vec::new(),
            schema: part.schema.clone(),
            is_inbox: part.is_inbox(),
            other_schemas: of_service.map(|other| other.schema.clone()).filter(|it| *it != part.schema).collect(),
            allows_another: part.allows_another(),
            is_in_file: true,
        })
    }
}
