use super::*;

const CONTENT: &[&str] = &[
    "InvalidMessageContents",
    "InvalidParameter",
    "InvalidParameterException",
    "InvalidParameterValue",
    "InvalidParameterValueException",
    "ParameterValueInvalid",
    "InvalidAttributeValue",
    "MissingRequiredParameterException",
    "AWS.SimpleQueueService.BatchRequestTooLong",
    "com.amazonaws.sqs#BatchRequestTooLong",
];

const DESTINATION: &[(&str, Trouble)] = &[
    ("AWS.SimpleQueueService.NonExistentQueue", Trouble::Queue),
    ("AWS.SimpleQueueService.QueueDeletedRecently", Trouble::Queue),
    ("AWS.SimpleQueueService.UnsupportedOperation", Trouble::Queue),
    ("AccessDenied", Trouble::Access),
    ("AuthorizationError", Trouble::Access),
    ("AuthorizationErrorException", Trouble::Access),
    ("AccessDeniedException", Trouble::Access),
    ("ExpiredToken", Trouble::Credentials),
    ("ExpiredTokenException", Trouble::Credentials),
    ("InvalidAddress", Trouble::Queue),
    ("InvalidClientTokenId", Trouble::Credentials),
    ("InvalidSecurity", Trouble::Endpoint),
    ("InvalidSignatureException", Trouble::Credentials),
    ("KMS.AccessDeniedException", Trouble::Kms),
    ("KMS.DisabledException", Trouble::Kms),
    ("KMS.InvalidKeyUsageException", Trouble::Kms),
    ("KMS.InvalidStateException", Trouble::Kms),
    ("KMS.NotFoundException", Trouble::Kms),
    ("KMS.OptInRequired", Trouble::Kms),
    ("KmsAccessDenied", Trouble::Kms),
    ("KmsDisabled", Trouble::Kms),
    ("KmsInvalidKeyUsage", Trouble::Kms),
    ("KmsInvalidState", Trouble::Kms),
    ("KmsNotFound", Trouble::Kms),
    ("KmsOptInRequired", Trouble::Kms),
    ("KMSAccessDenied", Trouble::Kms),
    ("KMSDisabled", Trouble::Kms),
    ("KMSInvalidState", Trouble::Kms),
    ("KMSNotFound", Trouble::Kms),
    ("KMSOptInRequired", Trouble::Kms),
    ("KMS.ThrottlingException", Trouble::Throttled),
    ("KMSThrottling", Trouble::Throttled),
    ("KmsThrottled", Trouble::Throttled),
    ("NotFound", Trouble::Queue),
    ("OverLimit", Trouble::Throttled),
    ("QueueDoesNotExist", Trouble::Queue),
    ("RequestThrottled", Trouble::Throttled),
    ("ResourceNotFoundException", Trouble::Queue),
    ("SignatureDoesNotMatch", Trouble::Credentials),
    ("Throttled", Trouble::Throttled),
    ("Throttling", Trouble::Throttled),
    ("ThrottlingException", Trouble::Throttled),
    ("UnrecognizedClientException", Trouble::Credentials),
];

const INTERNAL: &[&str] = &["InternalError", "InternalFailure", "InternalServerError", "ServiceUnavailable"];

const UNKNOWN: &[&str] = &[
    "",
    "Exception",
    "AWS.SimpleQueueService.BatchEntryIdsNotDistinct",
    "AWS.SimpleQueueService.EmptyBatchRequest",
    "AWS.SimpleQueueService.InvalidBatchEntryId",
    "AWS.SimpleQueueService.TooManyEntriesInBatchRequest",
    "InvalidIdFormat",
    "MessageNotInflight",
    "PurgeQueueInProgress",
    "QueueNameExists",
    "ReceiptHandleIsInvalid",
    "EndpointDisabled",
    "PlatformApplicationDisabled",
    "SerializationException",
    "NeverHeardOf",
];

fn refused(code: Option<&str>, status: u16) -> Fault {
    request_fault(&Failure::Rejected { code: code.map(str::to_owned), status })
}

#[test]
fn an_entry_refused_for_its_content_is_the_messages_fault_if_sqs_says_so() {
    for code in CONTENT {
        assert_eq!(entry_fault(code, true), Fault::Message, "{code}");
        assert_eq!(entry_fault(code, false), Fault::Passing, "{code}");
    }
}

#[test]
fn an_outage_is_never_blamed_on_a_message() {
    for (code, trouble) in DESTINATION {
        for sender_fault in [true, false] {
            assert_eq!(entry_fault(code, sender_fault), Fault::Destination(*trouble), "{code}");
        }
        for status in [400, 403, 500] {
            assert_eq!(refused(Some(code), status), Fault::Destination(*trouble), "{code}");
        }
    }
}

#[test]
fn an_internal_error_is_an_outage_only_for_a_request() {
    for code in INTERNAL {
        assert_eq!(entry_fault(code, false), Fault::Either, "{code}");
        assert_eq!(refused(Some(code), 500), Fault::Destination(Trouble::Internal), "{code}");
    }
}

#[test]
fn a_request_refused_for_its_content_holds_a_guilty_message() {
    for code in CONTENT {
        assert_eq!(refused(Some(code), 400), Fault::Message, "{code}");
    }
    assert_eq!(refused(None, 413), Fault::Message);
}

#[test]
fn a_code_nobody_thought_of_is_unknown() {
    for code in UNKNOWN {
        for sender_fault in [true, false] {
            assert_eq!(entry_fault(code, sender_fault), Fault::Unknown, "{code}");
        }
        assert_eq!(refused(Some(code), 400), Fault::Unknown, "{code}");
    }
    assert_eq!(refused(None, 400), Fault::Unknown);
    assert_eq!(request_fault(&Failure::NotBuilt), Fault::Unknown);
}

#[test]
fn a_status_speaks_where_no_known_code_does() {
    for (trouble, statuses) in [
        (Trouble::Endpoint, [301, 307, 404, 404]),
        (Trouble::Network, [408; 4]),
        (Trouble::Internal, [500, 502, 503, 599]),
        (Trouble::Credentials, [401, 407, 401, 407]),
        (Trouble::Access, [403; 4]),
        (Trouble::Throttled, [429; 4]),
    ] {
        for status in statuses {
            assert_eq!(refused(None, status), Fault::Destination(trouble), "{status}");
            assert_eq!(refused(Some("NeverHeardOf"), status), Fault::Destination(trouble), "{status}");
        }
    }
}

#[test]
fn a_reply_that_never_came_or_cannot_be_read_is_the_destinations_fault() {
    assert_eq!(request_fault(&Failure::NoReply), Fault::Destination(Trouble::Network));
    assert_eq!(request_fault(&Failure::Garbled), Fault::Destination(Trouble::Network));
    assert_eq!(request_fault(&Failure::NoCredentials), Fault::Destination(Trouble::Credentials));
    assert_eq!(request_fault(&Failure::SlowCredentials), Fault::Destination(Trouble::Credentials));
    assert_eq!(request_fault(&Failure::TimedOut), Fault::Either);
}

#[test]
fn a_code_counts_the_same_in_every_spelling() {
    let names =
        ["InvalidMessageContents", "KMS.NotFound", "KmsThrottled", "AccessDenied", "InternalError", "NeverHeardOf"];
    for name in names {
        for prefix in ["", "AWS.SimpleQueueService.", "com.amazonaws.sqs#", "com.amazonaws.sqs#AWS.SimpleQueueService."]
        {
            for suffix in ["", "Exception"] {
                let code = format!("{prefix}{name}{suffix}");
                assert_eq!(cause(&code), cause(name), "{code}");
            }
        }
    }
}

#[test]
fn every_code_of_the_api_reference_has_its_cause() {
    let reference = [
        (Some(ErrorClass::Trouble(Trouble::Access)), "AccessDenied NotAuthorized OptInRequired"),
        (None, "BatchEntryIdsNotDistinct EmptyBatchRequest InvalidBatchEntryId TooManyEntriesInBatchRequest"),
        (
            Some(ErrorClass::Content),
            "BatchRequestTooLong InvalidAttributeName InvalidMessageContents InvalidParameterCombination \
             InvalidParameterValue MissingParameter RequestEntityTooLarge ValidationError",
        ),
        (
            Some(ErrorClass::Trouble(Trouble::Credentials)),
            "ExpiredToken IncompleteSignature InvalidClientTokenId MissingAuthenticationToken RequestExpired \
             UnrecognizedClient",
        ),
        (Some(ErrorClass::Internal), "InternalFailure ServiceUnavailable"),
        (
            Some(ErrorClass::Trouble(Trouble::Endpoint)),
            "InvalidAction InvalidQueryParameter InvalidSecurity MalformedQueryString MissingAction \
             UnknownOperation",
        ),
        (Some(ErrorClass::Trouble(Trouble::Queue)), "InvalidAddress QueueDoesNotExist UnsupportedOperation"),
        (
            Some(ErrorClass::Trouble(Trouble::Kms)),
            "KmsAccessDenied KmsDisabled KmsInvalidKeyUsage KmsInvalidState KmsNotFound KmsOptInRequired",
        ),
        (Some(ErrorClass::Trouble(Trouble::Throttled)), "KmsThrottled RequestThrottled Throttling"),
        (Some(ErrorClass::Trouble(Trouble::Network)), "MalformedHttpRequest RequestAborted RequestTimeout"),
    ];
    for (expected, codes) in reference {
        for code in codes.split(' ') {
            assert_eq!(cause(code), expected, "{code}");
        }
    }
}

// P3: a gate needs a person
#[test]
fn no_status_but_that_of_too_much_content_is_a_messages_fault() {
    for status in (0..=u16::MAX).filter(|status| *status != 413) {
        for code in [None, Some("NeverHeardOf")] {
            assert_ne!(refused(code, status), Fault::Message, "{status}");
        }
    }
}
