//! What a process must know of the whole system to run one part.

use super::{Part, System, findings};
use crate::options::run::Job;
use crate::options::usage::BadUsage;

impl System {
    /// What `run`, `receive` or a Rust service does with this part.
    pub(crate) fn job(&self, part: &Part) -> Result<Job, BadUsage> {
        let mut job = part.job()?;
        job.setup.taken_sources = findings::taken_sources(self, part);
        Ok(job)
    }
}
