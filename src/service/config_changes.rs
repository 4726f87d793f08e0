//! The settings that a service's builder states.

use std::fmt;
use std::sync::Arc;

use crate::config::dispatcher::DispatcherConfig;

type Change = dyn Fn(&mut DispatcherConfig) + Send + Sync;

/// They are kept as functions, so that they can apply after the file's settings, whichever call came first.
#[derive(Clone, Default)]
pub(super) struct ConfigChanges(Vec<Arc<Change>>);

impl ConfigChanges {
    pub(super) fn push(&mut self, change: impl Fn(&mut DispatcherConfig) + Send + Sync + 'static) {
        self.0.push(Arc::new(change));
    }

    pub(super) fn applied_to(&self, mut config: DispatcherConfig) -> DispatcherConfig {
        for change in &self.0 {
            change(&mut config);
        }
        config
    }
}

impl fmt::Debug for ConfigChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.applied_to(DispatcherConfig::default()).fmt(f)
    }
}
