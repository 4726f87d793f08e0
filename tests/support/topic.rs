//! A topic with queues behind it, on LocalStack or on the SQS that can be broken, deleted with its value.

use aws_sdk_sns::Client;

use super::queue::{Queue, Received, Server, localstack};
use super::wait::{STALL_TIMEOUT, Watchdog};

/// A FIFO topic with a name of its own.
#[derive(Debug)]
pub struct Topic {
    arn: String,
    /// Each gets every message that its filter lets through, as it was sent.
    pub queues: Vec<Queue>,
    endpoint: String,
}

/// A client of the server there.
pub async fn client(endpoint: &str) -> Client {
    let http = aws_smithy_http_client::Builder::new().build_http();
    Client::new(&aws_config::from_env().http_client(http).endpoint_url(endpoint).load().await)
}

/// The ARN of a queue.
pub fn arn_of(queue: &Queue) -> String {
    format!("arn:aws:sqs:us-east-1:000000000000:{}", queue.name())
}

/// Gives a queue the policy without which SNS cannot deliver to it on AWS.
pub async fn admit_sns(queue: &Queue) {
    let policy = serde_json::json!({"Statement": [{
        "Effect": "Allow",
        "Principal": {"Service": "sns.amazonaws.com"},
        "Action": "sqs:SendMessage",
        "Resource": arn_of(queue),
    }]});
    queue.set("Policy", &policy.to_string()).await;
}

impl Topic {
    /// A topic with one queue behind it.
    pub async fn fifo_on(server: Server) -> Self {
        let queue = Queue::fifo_on(server, 1 << 20).await;
        if let Some(sqs) = queue.sqs() {
            let (arn, endpoint) = (sqs.create_topic(queue.name(), &[queue.name()]), sqs.endpoint());
            return Self { arn, queues: vec![queue], endpoint };
        }
        let mut topic = Self::alone().await;
        topic.subscribe(queue, &[]).await;
        topic
    }

    /// A topic of LocalStack to which nobody is subscribed.
    pub async fn alone() -> Self {
        let endpoint = localstack();
        let name = format!("outbox-test-{}-{:016x}.fifo", std::process::id(), rand::random::<u64>());
        let made = client(&endpoint).await.create_topic().name(name).attributes("FifoTopic", "true").send().await;
        Self { arn: made.unwrap().topic_arn.unwrap(), queues: Vec::new(), endpoint }
    }

    /// Subscribes a queue, with raw delivery unless these attributes say otherwise; returns the ARN of the subscription.
    pub async fn subscribe(&mut self, queue: Queue, attributes: &[(&str, &str)]) -> String {
        admit_sns(&queue).await;
        let request = client(&self.endpoint).await.subscribe().topic_arn(&self.arn).protocol("sqs");
        let attributes = [("RawMessageDelivery", "true")].iter().chain(attributes);
        let request = attributes.fold(request, |request, (name, value)| request.attributes(*name, *value));
        let made = request.endpoint(arn_of(&queue)).return_subscription_arn(true).send().await.unwrap();
        self.queues.push(queue);
        made.subscription_arn.unwrap()
    }

    /// Its ARN.
    pub fn arn(&self) -> &str {
        &self.arn
    }

    /// Where it is.
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// The next messages of its first queue, so many of them, in the order received: a topic passes them on when it has answered.
    pub async fn receive(&self, count: usize) -> Vec<Received> {
        receive(&self.queues[0], count).await
    }
}

/// The next messages of a queue, so many of them, in the order received.
pub async fn receive(queue: &Queue, count: usize) -> Vec<Received> {
    let mut watchdog = Watchdog::new(STALL_TIMEOUT);
    let mut received = Vec::new();
    while received.len() < count {
        assert!(!watchdog.has_expired().await, "{} of {count} messages arrived", received.len());
        received.extend(queue.receive_all().await);
    }
    received
}

impl Drop for Topic {
    fn drop(&mut self) {
        if self.queues.iter().any(|queue| queue.sqs().is_some()) {
            return;
        }
        let (endpoint, arn) = (self.endpoint.clone(), self.arn.clone());
        // as a queue does it
        let deleted = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async { client(&endpoint).await.delete_topic().topic_arn(arn).send().await.is_ok() })
        });
        if deleted.join().is_err() {
            eprintln!("topic {} was left behind", self.arn);
        }
    }
}
