//! Whether adopted tables still forward their rows.

use tokio::time::Instant;

use super::answer;
use crate::migrate::adopt::Installed;
use crate::model::check::{ADOPTION, Check, State};
use crate::store::{Store, StoreError, failed};

impl Store {
    /// The cause and remedy of each broken adoption.
    ///
    /// # Errors
    /// The statement failed.
    #[doc(hidden)]
    pub async fn broken_adoptions(&self) -> Result<Vec<String>, StoreError> {
        let all = Installed::all(self.executor()).await.map_err(failed("check adopted tables"))?;
        Ok(all.into_iter().filter_map(|adoption| adoption.fault).collect())
    }

    /// Never worse than a warning: a dispatcher must start, to send the rest and to export the gauge.
    pub(super) async fn check_adoptions(&self, deadline: Instant) -> Vec<Check> {
        let check = |adoption: Installed| match adoption.fault {
            Some(fault) => Check::new(ADOPTION, State::Warning, fault),
            None => Check::ok(ADOPTION, format!("new rows of {} are forwarded", adoption.table)),
        };
        match answer(deadline, Installed::all(self.executor())).await {
            Ok(all) => all.into_iter().map(check).collect(),
            Err(failed) => vec![Check::new(ADOPTION, State::Warning, failed.finding)],
        }
    }
}
