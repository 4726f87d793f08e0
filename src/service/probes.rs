//! The result of a service's probes, which its clones share with the one that runs.

use std::sync::{Arc, PoisonError, RwLock};

use crate::runtime::monitor::Monitor;

const ENDED: &str = "the service's pipeline has ended with an error: see the log";

/// Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct Probes(Arc<RwLock<Stage>>);

/// How far the latest call of `Service::run` has come.
#[derive(Clone, Debug, Default)]
enum Stage {
    #[default]
    NotStarted,
    Started(Arc<Monitor>),
    Failed,
}

impl Probes {
    pub(super) fn start(&self, monitor: Arc<Monitor>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Stage::Started(monitor);
    }

    pub(super) fn fail(&self) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Stage::Failed;
    }

    pub(super) async fn health(&self) -> Result<(), String> {
        match self.stage() {
            Stage::NotStarted => Ok(()),
            Stage::Started(monitor) => monitor.probe_health().await,
            Stage::Failed => Err(ENDED.to_owned()),
        }
    }

    pub(super) async fn readiness(&self) -> Result<(), String> {
        match self.stage() {
            Stage::NotStarted => Err("starting".to_owned()),
            Stage::Started(monitor) => monitor.probe_readiness().await,
            Stage::Failed => Err(ENDED.to_owned()),
        }
    }

    fn stage(&self) -> Stage {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
