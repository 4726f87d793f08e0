//! Whose fault a refusal is. Pure: error codes in, a [`Fault`] out.
//!
//! The codes are those of the API references of SQS and SNS, their common errors included, and a few that other services of AWS and
//! stand-ins use. `docs/reference/error-codes.md` has them all. The same error is spelled in several ways: `AWS.SimpleQueueService.NonExistentQueue` in the query protocol,
//! `QueueDoesNotExist` in JSON, some with `Exception` at the end; here a code counts without prefix and suffix.

use crate::model::outcome::Trouble;

/// Who has to change something before the message can be accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The message itself, for ever.
    Message,
    /// The message perhaps, or a moment of the broker's: worth another try.
    Passing,
    /// The destination.
    Destination(Trouble),
    /// The message or the destination: distinguished by whether others get through meanwhile.
    Either,
    /// An unknown error.
    Unknown,
}

/// What an error code speaks of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorClass {
    /// What was sent.
    Content,
    /// The service had an error of its own.
    Internal,
    /// What the destination is troubled by.
    Trouble(Trouble),
}

/// A request that got no reply which could be believed entry by entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// Nothing came back: refused or reset.
    NoReply,
    /// Nothing was sent: there were no credentials to sign with.
    NoCredentials,
    /// Nothing was sent: the credentials were still loading when the time was up.
    SlowCredentials,
    /// Nothing came back in time.
    TimedOut,
    /// The response is unreadable, so it is unknown what was accepted.
    Garbled,
    /// A refusal of the whole request.
    Rejected {
        /// The error code, if there was one.
        code: Option<String>,
        /// The HTTP status.
        status: u16,
    },
    /// The SDK could not even make the request.
    NotBuilt,
}

/// What this code speaks of; `None`: not known here.
#[expect(clippy::match_same_arms, reason = "codes are listed by what they speak of")]
pub(crate) fn cause(code: &str) -> Option<ErrorClass> {
    let code = code.rsplit('#').next().unwrap_or(code);
    let code = code.strip_prefix("AWS.SimpleQueueService.").unwrap_or(code);
    let code = code.strip_suffix("Exception").unwrap_or(code);

    Some(match code {
        "InvalidMessageContents"
        | "InvalidParameter"
        | "InvalidParameterValue"
        | "ParameterValueInvalid"
        | "InvalidParameterCombination"
        | "InvalidAttributeValue"
        | "InvalidAttributeName"
        | "MissingParameter"
        | "MissingRequiredParameter"
        | "BatchRequestTooLong"
        | "RequestEntityTooLarge"
        | "ValidationError"
        | "Validation" => ErrorClass::Content,
        "InternalError" | "InternalFailure" | "InternalServerError" | "InternalServer" | "ServiceUnavailable" => {
            ErrorClass::Internal
        }
        "QueueDoesNotExist"
        | "NonExistentQueue"
        | "QueueDeletedRecently"
        | "ResourceNotFound"
        | "NotFound"
        | "InvalidAddress"
        | "UnsupportedOperation" => ErrorClass::Trouble(Trouble::Queue),
        "AccessDenied" | "AuthorizationError" | "NotAuthorized" | "OptInRequired" => {
            ErrorClass::Trouble(Trouble::Access)
        }
        "AuthFailure"
        | "ExpiredToken"
        | "InvalidClientTokenId"
        | "UnrecognizedClient"
        | "InvalidSignature"
        | "SignatureDoesNotMatch"
        | "IncompleteSignature"
        | "MissingAuthenticationToken"
        | "InvalidAccessKeyId"
        | "TokenRefreshRequired"
        | "RequestExpired"
        | "RequestTimeTooSkewed" => ErrorClass::Trouble(Trouble::Credentials),
        "RequestThrottled"
        | "Throttling"
        | "Throttled"
        | "TooManyRequests"
        | "RequestLimitExceeded"
        | "BandwidthLimitExceeded"
        | "LimitExceeded"
        | "ProvisionedThroughputExceeded"
        | "SlowDown"
        | "PriorRequestNotComplete"
        | "OverLimit" => ErrorClass::Trouble(Trouble::Throttled),
        "InvalidSecurity"
        | "InvalidAction"
        | "MissingAction"
        | "UnknownOperation"
        | "InvalidQueryParameter"
        | "MalformedQueryString" => ErrorClass::Trouble(Trouble::Endpoint),
        // The request was truncated, corrupted or delayed in transit.
        "MalformedHttpRequest" | "RequestAborted" | "RequestTimeout" => ErrorClass::Trouble(Trouble::Network),
        // Wants fewer requests, like any other throttling.
        "KMS.Throttling" | "KMSThrottling" | "KmsThrottled" => ErrorClass::Trouble(Trouble::Throttled),
        // KMS.AccessDenied, KMS.Disabled, KMS.InvalidKeyUsage, KMS.InvalidState, KMS.NotFound, KMS.OptInRequired;
        // KmsAccessDenied and so on in JSON, KMSAccessDenied and so on of SNS
        _ if code.starts_with("KMS") || code.starts_with("Kms") => ErrorClass::Trouble(Trouble::Kms),
        // How the request was put together, and no message is to die for that; and codes of the service model that
        // belong to other operations than sending.
        "EmptyBatchRequest"
        | "TooManyEntriesInBatchRequest"
        | "InvalidBatchEntryId"
        | "BatchEntryIdsNotDistinct"
        | "InvalidIdFormat"
        | "MessageNotInflight"
        | "PurgeQueueInProgress"
        | "QueueNameExists"
        | "ReceiptHandleIsInvalid" => return None,
        _ => return None,
    })
}

/// Whose fault the refusal of one entry is.
///
/// AWS sets `sender_fault` on everything the caller could change, throttling and a missing key included: the code
/// decides first.
pub(crate) fn entry_fault(code: &str, sender_fault: bool) -> Fault {
    match cause(code) {
        Some(ErrorClass::Content) if sender_fault => Fault::Message,
        // A content error that is marked as the fault of the service is retried, not permanent.
        Some(ErrorClass::Content) => Fault::Passing,
        Some(ErrorClass::Internal) => Fault::Either,
        Some(ErrorClass::Trouble(trouble)) => Fault::Destination(trouble),
        None => Fault::Unknown,
    }
}

/// Whose fault the failure of a whole request is.
pub(crate) fn request_fault(failure: &Failure) -> Fault {
    match failure {
        Failure::NoReply | Failure::Garbled => Fault::Destination(Trouble::Network),
        Failure::NoCredentials | Failure::SlowCredentials => Fault::Destination(Trouble::Credentials),
        Failure::TimedOut => Fault::Either,
        Failure::NotBuilt => Fault::Unknown,
        Failure::Rejected { code, status } => match code.as_deref().and_then(cause) {
            Some(ErrorClass::Content) => Fault::Message,
            Some(ErrorClass::Internal) => Fault::Destination(Trouble::Internal),
            Some(ErrorClass::Trouble(trouble)) => Fault::Destination(trouble),
            None => status_fault(*status),
        },
    }
}

/// What a status says where there is no code we know: a proxy in between has no codes at all.
fn status_fault(status: u16) -> Fault {
    Fault::Destination(match status {
        413 => return Fault::Message,
        429 => Trouble::Throttled,
        401 | 407 => Trouble::Credentials,
        403 => Trouble::Access,
        300..=399 | 404 => Trouble::Endpoint,
        408 => Trouble::Network,
        500.. => Trouble::Internal,
        _ => return Fault::Unknown,
    })
}

#[cfg(test)]
mod tests;
