//! What version 0.6.0 added, without the feature `internals`, which only this repository's tests use.

use super::*;

async fn calls(publisher: &impl Publisher, destination: &publisher::Destination) {
    let _: Vec<(outcome::Outcome, _)> = publisher.publish_with_replies(destination, &[]).await;
}
