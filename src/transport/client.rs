//! A transport's publisher as the program uses it, and several of them as one.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use crate::inbox::handler::Handler;
use crate::message::Message;
use crate::model::outcome::Outcome;
use crate::publisher::{Destination, Limits, Publisher};

/// What the program needs from a transport besides publishing.
pub(crate) trait Client: Publisher {
    /// Contacts its destinations without sending a message. The error names the first failure and its remedy.
    fn connect(&self) -> impl Future<Output = Result<(), String>> + Send {
        async { Ok(()) }
    }

    /// Closes its connections before the process exits.
    fn disconnect(&self) -> impl Future<Output = ()> + Send {
        async {}
    }
}

impl<F: 'static> Client for Handler<F> {}

/// [`Client`] as a trait object, which its own futures rule out.
pub(crate) trait AnyClient: Any + Send + Sync {
    fn destination(&self, message: &Message) -> Option<Destination>;
    fn destinations(&self) -> Vec<Destination>;
    fn aggregate_types(&self, destination: &Destination) -> Option<Vec<String>>;
    fn limits(&self, destination: &Destination) -> Limits;
    fn size(&self, message: &Message) -> usize;
    fn source_name(&self) -> Option<&str>;
    fn system_of(&self, destination: &Destination) -> &'static str;
    fn accepts_runs(&self, destination: &Destination) -> bool;
    fn is_handler(&self, destination: &Destination) -> bool;
    fn has_deduplication_window(&self, destination: &Destination) -> bool;
    fn retry_after(&self, destination: &Destination) -> Option<Duration>;
    fn pool_size(&self, destination: &Destination) -> Option<u32>;
    fn publish<'a>(&'a self, destination: &'a Destination, messages: &'a [Message]) -> BoxFuture<'a, Vec<Outcome>>;
    fn connect(&self) -> BoxFuture<'_, Result<(), String>>;
    fn disconnect(&self) -> BoxFuture<'_, ()>;
}

/// Implements the methods of [`Publisher`] that ask about one destination, by the value that `$target` finds.
macro_rules! forward {
    (|$this:ident, $destination:ident| $via:ident, $target:expr) => {
        forward!(@ $this, $destination, $via, $target;
            aggregate_types -> Option<Vec<String>>, limits -> Limits, system_of -> &'static str, is_handler -> bool,
            accepts_runs -> bool, has_deduplication_window -> bool,
            retry_after -> Option<Duration>, pool_size -> Option<u32>);
    };
    (@ $this:ident, $destination:ident, $via:ident, $target:expr; $($name:ident -> $result:ty),*) => {$(
        fn $name(&self, $destination: &Destination) -> $result {
            let $this = self;
            $via::$name($target, $destination)
        }
    )*};
}

impl<C: Client> AnyClient for C {
    forward!(|client, destination| Publisher, client);

    fn destination(&self, message: &Message) -> Option<Destination> {
        Publisher::destination(self, message)
    }

    fn destinations(&self) -> Vec<Destination> {
        Publisher::destinations(self)
    }

    fn size(&self, message: &Message) -> usize {
        Publisher::size(self, message)
    }

    fn source_name(&self) -> Option<&str> {
        Publisher::source_name(self)
    }

    fn publish<'a>(&'a self, destination: &'a Destination, messages: &'a [Message]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(Publisher::publish(self, destination, messages))
    }

    fn connect(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(Client::connect(self))
    }

    fn disconnect(&self) -> BoxFuture<'_, ()> {
        Box::pin(Client::disconnect(self))
    }
}

/// The clients that some routes need, each with its destinations. Clones share them.
#[derive(Clone)]
pub(crate) struct Clients(Arc<[Opened]>);

type Opened = (Box<dyn AnyClient>, Vec<Destination>);

impl Clients {
    pub(crate) fn new(clients: Vec<Box<dyn AnyClient>>) -> Self {
        Self(clients.into_iter().map(|client| (client.destinations(), client)).map(|(to, it)| (it, to)).collect())
    }

    /// Contacts the destinations, and returns the first failure.
    pub(crate) async fn connect(&self) -> Result<(), String> {
        for (client, _) in self.0.iter() {
            client.connect().await?;
        }
        Ok(())
    }

    pub(crate) async fn disconnect(&self) {
        for (client, _) in self.0.iter() {
            client.disconnect().await;
        }
    }

    /// The client of this type, if a route needs it.
    pub(crate) fn find<C: Client + Clone>(&self) -> Option<C> {
        self.0.iter().find_map(|(client, _)| (&**client as &dyn Any).downcast_ref().cloned())
    }

    fn of(&self, destination: &Destination) -> &dyn AnyClient {
        &*self.0.iter().find(|(_, own)| own.contains(destination)).unwrap_or(&self.0[0]).0
    }
}

impl Publisher for Clients {
    forward!(|clients, destination| AnyClient, clients.of(destination));

    fn destination(&self, message: &Message) -> Option<Destination> {
        self.0.iter().find_map(|(client, _)| client.destination(message))
    }

    fn destinations(&self) -> Vec<Destination> {
        self.0.iter().flat_map(|(_, own)| own.clone()).collect()
    }

    fn size(&self, message: &Message) -> usize {
        self.destination(message).map_or(0, |destination| self.of(&destination).size(message))
    }

    fn source_name(&self) -> Option<&str> {
        self.0.iter().find_map(|(client, _)| client.source_name())
    }

    async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        self.of(destination).publish(destination, messages).await
    }
}
