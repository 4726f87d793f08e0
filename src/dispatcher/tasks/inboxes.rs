//! The tasks that each inbox of a direct route has.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio_util::sync::CancellationToken;

use super::Loops;
use super::catch_up::CatchingUp;
use super::healing::Healing;
use super::route_lease::InboxRoutes;
use crate::dispatcher::fan_out::FanOut;
use crate::dispatcher::shared::SharedState;
use crate::registry::consumers::catch_up::Payer;
use crate::registry::consumers::healing::Healer;

pub(in crate::dispatcher) struct InboxTasks<'d> {
    pub(in crate::dispatcher) shared: &'d SharedState,
    pub(in crate::dispatcher) heal_limit: Option<Duration>,
}

impl InboxTasks<'_> {
    pub(in crate::dispatcher) fn start(&self, tasks: &mut Loops<()>, stop: &CancellationToken) {
        for (payer, routes) in self.inboxes() {
            tasks.repeat(self.healing(&payer, &routes), stop);
            tasks.repeat(CatchingUp::new(payer, routes, self.shared.lag.clone(), &self.shared.config), stop);
        }
    }

    /// Ends a drain: finds what each inbox has lost, pays its debts, and writes its last watermark.
    pub(in crate::dispatcher) async fn finish(&self) {
        let finishing = self.inboxes().into_iter().map(|(payer, routes)| async move {
            self.healing(&payer, &routes).finish().await;
            CatchingUp::new(payer.clone(), routes.clone(), self.shared.lag.clone(), &self.shared.config).finish().await;
            self.healing(&payer, &routes).finish().await;
        });
        join_all(finishing).await;
    }

    fn inboxes(&self) -> Vec<(Payer, InboxRoutes)> {
        let payers = self.shared.fan_out.as_deref().into_iter().flat_map(FanOut::payers);
        payers
            .map(|(payer, aggregate_types)| {
                (payer, InboxRoutes { keeper: Arc::clone(&self.shared.routes), aggregate_types })
            })
            .collect()
    }

    fn healing(&self, payer: &Payer, routes: &InboxRoutes) -> Healing {
        let healer = Healer::new(payer.clone(), self.heal_limit, self.shared.config.owner.clone());
        Healing::new(healer, routes.clone(), self.shared.lag.clone())
    }
}
