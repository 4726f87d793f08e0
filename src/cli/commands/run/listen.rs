//! The HTTP listener of `run`.

use crate::config::options::usage::BadUsage;
use crate::model::listen::Listen;
use crate::runtime::monitor::Server;
use crate::runtime::monitor::listen::bind;

/// Starts the server, unless it is disabled.
pub(crate) async fn listen(on: Listen) -> anyhow::Result<Option<Server>> {
    let Listen::On(address) = on else { return Ok(None) };
    let listener = bind(address).await.map_err(|error| {
        BadUsage::new(format!(
            "cannot listen on {address} for metrics and health ({error}): choose another address with \
             --listen, or `off`"
        ))
    })?;
    let address = listener.local_addr()?;
    Ok(Some(Server::start(listener, address)?))
}
