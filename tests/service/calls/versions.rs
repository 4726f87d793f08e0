//! A new version of an event never outlives its provider's key by default.

use std::time::Duration;

use ordered_outbox::service::{EventType, Functions, HandlerError};

use super::fixture::{Bank, CHARGE, Response, shop};
use crate::fixture::{App, assert_has, refusal, start_and_stop};

const CHARGE_V2: EventType<String> = EventType::new("order", "Charge.v2");

const HOUR: Duration = Duration::from_hours(1);

/// Remote functions for the charge, and for this type.
fn charge_and(other: EventType<String>) -> Functions<Bank, HandlerError> {
    Bank::responding(Response::Approved).functions().on_remote(other, Bank::call, Bank::record)
}

#[tokio::test]
async fn a_version_without_a_lifetime_is_refused_beside_a_shorter_one() {
    let app = App::new().await;

    for (stating, lifetime, remedy) in [
        (CHARGE, HOUR, "`.key_lifetime(EVENT_TYPE, Duration::from_hours(1))` after the `on_remote` of Charge.v2,"),
        (CHARGE_V2, HOUR / 40, "`.key_lifetime(EVENT_TYPE, Duration::from_secs(90))` after the `on_remote` of Charge,"),
    ] {
        let functions = charge_and(CHARGE_V2).key_lifetime(stating, lifetime);
        assert_has(&refusal(shop(&app, functions)).await, remedy);
    }
}

#[tokio::test]
async fn versions_in_separate_sets_of_functions_are_compared() {
    let app = App::new().await;
    let bank = Bank::responding(Response::Approved);
    let old = bank.functions().key_lifetime(CHARGE, HOUR);
    let new = Functions::<Bank, _>::new(bank).on_remote(CHARGE_V2, Bank::call, Bank::record);

    assert_has(&refusal(shop(&app, old).functions(new)).await, "Charge.v2 of the aggregate type order has no");
}

#[tokio::test]
async fn a_service_starts_if_no_version_gets_a_longer_lifetime_by_default() {
    let app = App::new().await;

    for functions in [
        charge_and(CHARGE_V2).key_lifetime(CHARGE, HOUR).key_lifetime(CHARGE_V2, 23 * HOUR),
        charge_and(CHARGE_V2).key_lifetime(CHARGE, HOUR).safe_to_repeat(CHARGE_V2),
        charge_and(CHARGE_V2).key_lifetime(CHARGE, 23 * HOUR),
        charge_and(EventType::new("order", "Charge.voided")).key_lifetime(CHARGE, HOUR),
        charge_and(EventType::new("invoice", "Charge.v2")).key_lifetime(CHARGE, HOUR),
    ] {
        start_and_stop(shop(&app, functions).handle_own("invoice")).await.unwrap();
    }
}
