//! Lets an operator who has asked for a payload get it again at the same address.
//!
//! A browser cannot go back to the result of a POST that it may not store, so a GET shows the payload. That view is
//! audited, so a link from another site or another user must not cause one. Only the redirect after the POST has the
//! ticket, which is valid for one user and one message until the console stops.

use std::sync::LazyLock;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

use super::User;
use crate::message::MessageId;

static KEY: LazyLock<[u8; 32]> = LazyLock::new(rand::random);

fn signature(user: &User, outbox: &str, id: MessageId) -> Hmac<Sha256> {
    let mac = Hmac::<Sha256>::new_from_slice(&*KEY).expect("HMAC takes a key of any length");
    mac.chain_update(format!("{:?}", (&user.name, outbox, id)))
}

pub(crate) fn issue(user: &User, outbox: &str, id: MessageId) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(signature(user, outbox, id).finalize().into_bytes())
}

pub(crate) fn is_valid(ticket: &str, user: &User, outbox: &str, id: MessageId) -> bool {
    BASE64_URL_SAFE_NO_PAD.decode(ticket).is_ok_and(|given| signature(user, outbox, id).verify_slice(&given).is_ok())
}
