"""The recipes of examples/providers, with a real dispatcher. The providers' own libraries sign the webhooks."""

import itertools
import json
import os

import adyen_events
import id_only_events
import pytest
import stripe
import stripe_events
from Adyen.util import generate_notification_sig
from service import RefusedError


def stripe_sends(event_id, event_type, subject, secret=os.environ["STRIPE_SECRET"], **more):
    body = json.dumps({"id": event_id, "object": "event", "type": event_type, "data": {"object": subject}} | more)
    stripe_events.receive(body.encode(), stripe.WebhookSignature.generate_signature_header(body, secret))


def adyen_sends(reference, code, success, key=os.environ["ADYEN_HMAC_KEY"], **more):
    item = {"pspReference": reference, "eventCode": code, "success": success, "merchantReference": "order-42"}
    item |= {"amount": {"value": 1999, "currency": "EUR"}, "merchantAccountCode": "ShopEU"} | more
    item["additionalData"] = {"hmacSignature": generate_notification_sig(item, key).decode()}
    adyen_events.receive(json.dumps({"notificationItems": [{"NotificationRequestItem": item}]}).encode())


def test_stripes_events_have_one_result_in_any_order(service):
    for number, order in enumerate(itertools.permutations([0, 500, 800])):
        payment = f"pi_{number}"
        for refunded in order:
            if refunded:
                charge = {"id": "ch_1", "payment_intent": payment, "amount_refunded": refunded}
                stripe_sends(f"evt_{number}_{refunded}", "charge.refunded", charge)
            else:
                stripe_sends(f"evt_{number}", "payment_intent.succeeded", {"id": payment})
    assert service.payments() == [(f"pi_{number}", True, 800) for number in range(6)]


def test_a_new_type_of_stripe_blocks_nothing(service):
    stripe_sends("evt_1", "payment_intent.something_new", {"id": "pi_1"})
    stripe_sends("evt_2", "payment_intent.succeeded", {"id": "pi_1"})
    assert service.payments() == [("pi_1", True, 0)]
    assert [it["event_type"] for it in service.status()["unhandled_events"]] == ["payment_intent.something_new"]


def test_a_repeat_of_stripe_is_dropped_and_counted_if_it_differs(service):
    for pending in (2, 2, 1):
        stripe_sends("evt_1", "payment_intent.succeeded", {"id": "pi_1"}, pending_webhooks=pending)
    status = service.status()
    assert sum(it["count"] for it in status["depth"]) == 1
    assert status["changed_repeats"]["repeats"] == 1


@pytest.mark.parametrize("results", [("false", "true"), ("true", "false"), ("false", "true", "false", "true")])
def test_adyens_success_stands_in_any_order(service, results):
    for success in results:
        adyen_sends("PSP1", "AUTHORISATION", success)
    assert service.payments() == [("PSP1", True, 0)]


def test_adyens_failure_alone_pays_nothing(service):
    adyen_sends("PSP1", "AUTHORISATION", "false")
    assert service.payments() == [("PSP1", False, 0)]


def test_adyens_modifications_belong_to_their_payment(service):
    adyen_sends("PSP2", "CAPTURE", "true", originalReference="PSP1")
    assert json.loads(service.outbox("show", "adyen/ShopEU:PSP1:PSP2:CAPTURE:true"))["aggregate_id"] == "PSP1"


@pytest.mark.parametrize("file_name", ["settlement_detail_report_batch_7.csv", "report_" * 20 + ".csv"])
def test_adyens_accounts_can_report_the_same_file_name(service, file_name):
    for account in ("ShopEU", "ShopUS", "ShopEU"):
        adyen_sends(file_name, "REPORT_AVAILABLE", "true", merchantAccountCode=account)
    assert service.query("SELECT count(*) FROM inbox.outbox") == [(2,)]


def test_adyens_payments_can_share_a_cards_token(service):
    for payment in ("PSP1", "PSP2"):
        adyen_sends("TOKEN", "RECURRING_CONTRACT", "true", originalReference=payment)
        adyen_sends(payment, "AUTHORISATION", "true")
    assert service.payments() == [("PSP1", True, 0), ("PSP2", True, 0)]


def test_a_forged_webhook_is_refused(service):
    with pytest.raises(RefusedError):
        stripe_sends("evt_1", "payment_intent.succeeded", {"id": "pi_1"}, secret="whsec_other")
    with pytest.raises(RefusedError):
        adyen_sends("PSP1", "AUTHORISATION", "true", key="cd" * 32)
    assert service.payments() == []


def test_each_call_with_an_id_fetches_the_payment_again(service, provider_payments):
    provider_payments["tr_1"] = {"status": "paid"}
    id_only_events.receive("tr_1")
    assert service.payments() == [("tr_1", True, 0)]
    provider_payments["tr_1"]["amountRefunded"] = {"value": "5.95"}
    id_only_events.receive("tr_1")
    assert service.payments() == [("tr_1", True, 595)]


@pytest.mark.usefixtures("provider_payments")
def test_an_invented_id_has_no_effect_and_blocks_nothing(service):
    id_only_events.receive("tr_invented")
    assert service.payments() == []


def test_a_known_payment_that_the_provider_denies_fails_visibly(service, provider_payments):
    service.query("INSERT INTO payment (id) VALUES ('tr_1') RETURNING id")
    id_only_events.receive("tr_1")
    service.outbox("run", "--drain", "--backoff-base=5m", *service.run_options)
    [(status, error)] = service.query("SELECT status, text FROM inbox.outbox, inbox.outbox_failure_text")
    assert status == "pending"
    assert "PAYMENTS_KEY" in error

    provider_payments["tr_1"] = {"status": "paid"}
    service.query("UPDATE inbox.outbox SET available_at = now() RETURNING id")
    assert service.payments() == [("tr_1", True, 0)]


def test_a_chargeback_and_its_reversal_are_booked(service, provider_payments):
    for chargeback, cents in [({"amountChargedBack": {"value": "19.99"}}, 1999), ({}, 0)]:
        provider_payments["tr_1"] = {"status": "paid"} | chargeback
        id_only_events.receive("tr_1")
        assert service.payments() == [("tr_1", True, 0)]
        assert service.query("SELECT charged_back_cents FROM payment") == [(cents,)]
