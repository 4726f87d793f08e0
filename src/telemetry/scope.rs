//! Which outbox or inbox a thread works for, in a process that has several.

use std::cell::RefCell;
use std::sync::Arc;

use tracing::span::EnteredSpan;

struct Scope {
    /// `SERVICE.SCHEMA`
    outbox: Arc<str>,
    /// The inbox that the outbox is reconciled with.
    consumer: Option<Arc<str>>,
    _span: EnteredSpan,
}

thread_local! {
    static SCOPE: RefCell<Option<Scope>> = const { RefCell::new(None) };
}

fn span(outbox: &str, consumer: Option<&str>) -> tracing::Span {
    // At this level, every filter shows it.
    tracing::error_span!("service", outbox, consumer)
}

/// Until [`leave`], this thread's metrics and log lines belong to `SERVICE.SCHEMA`.
pub(crate) fn enter(name: &Arc<str>) {
    SCOPE.set(Some(Scope { outbox: Arc::clone(name), consumer: None, _span: span(name, None).entered() }));
}

pub(crate) fn leave() {
    drop(SCOPE.take());
}

/// Like [`enter`], but only while `work` itself runs. Tasks that it spawns have no scope.
pub(crate) async fn within<F: Future>(outbox: &str, consumer: Option<&str>, work: F) -> F::Output {
    let span = span(outbox, consumer);
    let outbox = Arc::<str>::from(outbox);
    let consumer = consumer.map(Arc::<str>::from);
    let mut work = std::pin::pin!(work);
    let poll = std::future::poll_fn(|context| {
        let scope = Scope { outbox: Arc::clone(&outbox), consumer: consumer.clone(), _span: span.clone().entered() };
        let outer = SCOPE.replace(Some(scope));
        let polled = work.as_mut().poll(context);
        SCOPE.set(outer);
        polled
    });
    poll.await
}

pub(crate) fn current() -> Option<Arc<str>> {
    SCOPE.with_borrow(|scope| scope.as_ref().map(|scope| Arc::clone(&scope.outbox)))
}

/// The labels that this thread's metrics get.
pub(crate) fn labels() -> Vec<metrics::Label> {
    SCOPE.with_borrow(|scope| {
        let Some(Scope { outbox, consumer, .. }) = scope else { return Vec::new() };
        let names = [("outbox", Some(outbox)), ("consumer", consumer.as_ref())];
        names.into_iter().filter_map(|(key, name)| Some(metrics::Label::new(key, Arc::clone(name?)))).collect()
    })
}
