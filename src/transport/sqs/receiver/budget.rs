//! Bounds the bytes of the responses that a receiver holds.
//!
//! Any poll can return 10 MiB, whatever the previous ones did. So a response that turns out to be
//! large is left in its socket until there is room for it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use aws_sdk_sqs::config::{ConfigBag, Intercept, RuntimeComponents};
use aws_smithy_runtime_api::box_error::BoxError;
use aws_smithy_runtime_api::client::interceptors::context::BeforeDeserializationInterceptorContextMut;
use aws_smithy_types::body::SdkBody;
use futures::TryStreamExt as _;
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// For all large responses, from their arrival until they are stored.
pub(crate) const MAX_BYTES: usize = 24 << 20;

/// A response up to this size needs no share.
const SMALL_BYTES: usize = 256 << 10;

/// Ten messages of the maximum size.
const LARGEST_BYTES: u32 = 10 << 20;

pub(super) struct ResponseBudget(Arc<Semaphore>);

impl ResponseBudget {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(MAX_BYTES)))
    }

    pub(super) fn share(&self) -> BudgetShare {
        BudgetShare { budget: Arc::clone(&self.0), permit: Arc::default() }
    }
}

/// The part of the budget that one response holds, as an interceptor of its request.
#[derive(Clone, Debug)]
pub(super) struct BudgetShare {
    budget: Arc<Semaphore>,
    permit: Arc<Mutex<Option<OwnedSemaphorePermit>>>,
}

impl BudgetShare {
    /// Returns to the budget what a response of this size did not need.
    pub(super) fn keep(self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let mut permit = self.permit().take()?;
        permit.split(bytes.min(permit.num_permits()))
    }

    /// Reserves the maximum at once: responses that each held a part could block each other.
    async fn reserve(self) {
        if self.permit().is_none() {
            let permit = Arc::clone(&self.budget).acquire_many_owned(LARGEST_BYTES).await;
            *self.permit() = permit.ok();
        }
    }

    fn permit(&self) -> MutexGuard<'_, Option<OwnedSemaphorePermit>> {
        self.permit.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Intercept for BudgetShare {
    fn name(&self) -> &'static str {
        "budget"
    }

    fn modify_before_deserialization(
        &self,
        context: &mut BeforeDeserializationInterceptorContextMut<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        let (share, mut read) = (self.clone(), 0);
        let frames = BodyStream::new(context.response_mut().take_body()).and_then(move |frame| {
            read += frame.data_ref().map_or(0, Bytes::len);
            let share = (read > SMALL_BYTES).then(|| share.clone());
            async move {
                if let Some(share) = share {
                    share.reserve().await;
                }
                Ok(frame)
            }
        });
        *context.response_mut().body_mut() = SdkBody::from_body_1_x(StreamBody::new(frames));
        Ok(())
    }
}
