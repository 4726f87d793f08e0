//! The operator's name.

use clap::Args;

use crate::config::input::values::name;

/// For the audit log.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct By {
    /// Operator name for the audit log [default: the operating system user]
    #[arg(long, env = "OUTBOX_BY", hide_env_values = true, value_name = "NAME", value_parser = name)]
    by: Option<String>,
}

impl By {
    pub(crate) fn name(self) -> String {
        self.by
            .or_else(|| whoami::username().ok())
            .filter(|name| !name.is_empty())
            .unwrap_or_else(|| "unknown".to_owned())
    }
}
