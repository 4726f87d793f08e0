//! Parses SNS topic ARNs.

/// An ARN that could name a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TopicArn<'a> {
    pub(crate) region: &'a str,
    pub(crate) name: &'a str,
}

impl<'a> TopicArn<'a> {
    /// The error is a sentence fragment that describes the problem.
    pub(crate) fn parse(arn: &'a str) -> Result<Self, &'static str> {
        if !arn.bytes().all(|b| b.is_ascii_graphic()) {
            return Err("contains whitespace or a non-ASCII character");
        }
        match arn.split(':').collect::<Vec<_>>()[..] {
            ["arn", _, "sns", region, account, name] if ![region, account, name].contains(&"") => {
                Ok(Self { region, name })
            }
            ["arn", _, "sns", _, _, _, _] => Err("identifies a subscription"),
            ["arn", _, "sns", ..] => Err("lacks the region, the account or the topic"),
            _ => Err("does not identify an SNS topic"),
        }
    }

    /// Whether the name is one that only a FIFO topic can have, and every FIFO topic has.
    pub(crate) fn is_fifo(self) -> bool {
        self.name.rsplit_once('.').is_some_and(|(_, suffix)| suffix == "fifo")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_arn_names_region_and_topic_or_says_what_it_lacks() {
        let of = |arn| TopicArn::parse(arn).map(|topic| (topic.region, topic.name, topic.is_fifo()));
        assert_eq!(of("arn:aws:sns:eu-west-1:123456789012:orders.fifo"), Ok(("eu-west-1", "orders.fifo", true)));
        assert_eq!(of("arn:aws-cn:sns:cn-north-1:123456789012:orders"), Ok(("cn-north-1", "orders", false)));
        for (arn, problem) in [
            ("arn:aws:sns:eu-west-1:1:orders.fifo:8a2c", "identifies a subscription"),
            ("arn:aws:sns:eu-west-1:1", "lacks the region, the account or the topic"),
            ("arn:aws:sns::1:orders.fifo", "lacks the region, the account or the topic"),
            ("arn:aws:sqs:eu-west-1:1:orders.fifo", "does not identify an SNS topic"),
            ("orders.fifo", "does not identify an SNS topic"),
            ("arn:aws:sns:eu-west-1:1:orders .fifo", "contains whitespace or a non-ASCII character"),
        ] {
            assert_eq!(of(arn), Err(problem), "{arn}");
        }
    }
}
