//! Codes that identify a rejected message in `last_error`, which is stored as `CODE: details`.
//!
//! The codes are a storage format: rows and the audit log outlive the version that wrote them.

/// Which component rejected a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// Validation before sending.
    Preflight,
    Sqs,
    Sns,
}

impl Rejection {
    const ALL: [Self; 3] = [Self::Preflight, Self::Sqs, Self::Sns];

    pub(crate) const fn code(self) -> &'static str {
        match self {
            Self::Preflight => "PreflightRejected",
            Self::Sqs => "SqsRejected",
            Self::Sns => "SnsRejected",
        }
    }

    /// What earlier releases stored instead of the code. Never reword these.
    const fn legacy_prefix(self) -> &'static str {
        match self {
            Self::Preflight => "SQS cannot take this message",
            Self::Sqs => "SQS refused this message",
            Self::Sns => "SNS refused this message",
        }
    }

    /// Classifies a stored error. A rejection nested in another error does not count: after
    /// exhausted retries, for example, an earlier attempt may have been delivered.
    pub(crate) fn parse(last_error: &str) -> Option<Self> {
        let code = last_error.split_once(':').map_or(last_error, |(code, _)| code);
        Self::ALL.into_iter().find(|kind| code == kind.code() || last_error.starts_with(kind.legacy_prefix()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_round_trip() {
        for kind in Rejection::ALL {
            assert_eq!(Rejection::parse(&format!("{}: any: details", kind.code())), Some(kind));
        }
    }

    #[test]
    fn errors_of_earlier_releases_are_recognized() {
        for (start, kind) in [
            ("SQS cannot take", Rejection::Preflight),
            ("SQS refused", Rejection::Sqs),
            ("SNS refused", Rejection::Sns),
        ] {
            assert_eq!(Rejection::parse(&format!("{start} this message: details")), Some(kind));
        }
    }

    #[test]
    fn other_errors_are_not_rejections() {
        for error in ["", "SqsRejectedTwice: x", "retries exhausted after 3 attempts: SqsRejected: InternalError"] {
            assert_eq!(Rejection::parse(error), None, "{error}");
        }
    }
}
