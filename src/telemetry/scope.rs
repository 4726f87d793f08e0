//! Which outbox or inbox a task works for, in a process that has several.

use std::cell::RefCell;
use std::sync::Arc;

use tracing::Span;
use tracing::span::EnteredSpan;

#[derive(Clone, Debug)]
pub(crate) struct Scope {
    outbox: Arc<str>,
    /// The inbox that the outbox is reconciled with.
    consumer: Option<Arc<str>>,
    /// `None` if the name is only a label for metrics, and not a `SERVICE.SCHEMA` that commands accept.
    span: Option<Span>,
}

struct Entered {
    scope: Scope,
    _span: Option<EnteredSpan>,
}

thread_local! {
    static ENTERED: RefCell<Option<Entered>> = const { RefCell::new(None) };
}

/// Returns the thread to its outer scope, also after a panic.
struct Outer(Option<Entered>);

impl Drop for Outer {
    fn drop(&mut self) {
        drop(ENTERED.replace(self.0.take()));
    }
}

impl Scope {
    /// Metrics and log lines belong to `SERVICE.SCHEMA`.
    pub(crate) fn of_part(outbox: &str, consumer: Option<&str>) -> Self {
        // At this level, every filter shows it.
        let span = tracing::error_span!(parent: None, "service", outbox, consumer);
        Self { outbox: outbox.into(), consumer: consumer.map(Arc::from), span: Some(span) }
    }

    pub(crate) fn of_label(outbox: &str) -> Self {
        Self { outbox: outbox.into(), consumer: None, span: None }
    }

    pub(crate) fn active() -> Option<Self> {
        ENTERED.with_borrow(|entered| entered.as_ref().map(|entered| entered.scope.clone()))
    }

    fn entered(&self) -> Entered {
        Entered { scope: self.clone(), _span: self.span.clone().map(Span::entered) }
    }
}

/// Until [`leave`], this thread's metrics and log lines belong to `SERVICE.SCHEMA`.
pub(crate) fn enter(name: &str) {
    ENTERED.set(Some(Scope::of_part(name, None).entered()));
}

pub(crate) fn leave() {
    drop(ENTERED.take());
}

/// Like [`enter`], but only while `work` itself runs.
pub(crate) async fn within<F: Future>(outbox: &str, consumer: Option<&str>, work: F) -> F::Output {
    under(Some(Scope::of_part(outbox, consumer)), work).await
}

/// Gives the caller's scope to a task that it is about to spawn.
pub(crate) fn inherited<F: Future>(work: F) -> impl Future<Output = F::Output> {
    under(Scope::active(), work)
}

/// Without a scope, `work` has that of its thread.
pub(crate) fn under<F: Future>(scope: Option<Scope>, work: F) -> impl Future<Output = F::Output> {
    let mut work = Box::pin(work);
    std::future::poll_fn(move |context| {
        let _outer = scope.as_ref().map(|scope| Outer(ENTERED.replace(Some(scope.entered()))));
        work.as_mut().poll(context)
    })
}

/// The `SERVICE.SCHEMA` of this task.
pub(crate) fn current() -> Option<Arc<str>> {
    Scope::active().filter(|scope| scope.span.is_some()).map(|scope| scope.outbox)
}

/// The value of this task's label `outbox`.
pub(crate) fn label() -> Option<Arc<str>> {
    Scope::active().map(|scope| scope.outbox)
}

/// Appends the labels that this task's metrics get.
pub(crate) fn labelled(mut labels: Vec<metrics::Label>) -> Vec<metrics::Label> {
    ENTERED.with_borrow(|entered| {
        let Some(Entered { scope, .. }) = entered else { return };
        labels.push(metrics::Label::new("outbox", Arc::clone(&scope.outbox)));
        labels.extend(scope.consumer.clone().map(|name| metrics::Label::new("consumer", name)));
    });
    labels
}
