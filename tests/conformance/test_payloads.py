"""Each package writes one of a vector's forms and reads them all, so it reads what the others write."""

import json
from pathlib import Path

import pytest
from system import Aggregate

VECTORS = json.loads(Path(__file__).with_name("vectors.json").read_text())
VALID = [vector for vector in VECTORS if "meaning" in vector]
INVALID = [(vector["kind"], form) for vector in VECTORS for form in vector.get("invalid", [])]


def payload(form):
    return "{}" if form == "absent" else f'{{"value": {form}}}'


def test_each_vector_is_written_in_a_known_form(typed, account):
    events = [{"aggregate_id": account.id, "kind": vector["kind"], "meaning": vector["meaning"]} for vector in VALID]
    ids = typed.produce(order=account.id, mode="commit", events=events)["ids"]
    query = "SELECT payload::text, payload = ANY (%s::jsonb[]) FROM messages.outbox WHERE id = %s::bigint"
    written = [typed.rows(query, [*map(payload, v["json"])], id_)[0] for v, id_ in zip(VALID, ids, strict=True)]
    assert [text for text, is_known in written if not is_known] == []
    account.finishes(len(VALID))
    assert account.ledger() == [vector["meaning"] for vector in VALID]


def test_every_form_is_read_with_its_meaning(typed, account):
    forms = [(vector, form) for vector in VALID for form in vector["json"]]
    for vector, form in forms:
        account.send_json(f"Vector.{vector['kind']}", payload(form))
    account.finishes(len(forms))
    assert account.ledger() == [vector["meaning"] for vector, _ in forms]


@pytest.mark.parametrize(("kind", "form"), INVALID)
def test_an_invalid_form_is_not_given_a_meaning(package, account, kind, form):
    request = account.request(f"Vector.{kind}", json.loads(payload(form)))
    status, headers, text = package.request("POST", "/events", *request)
    assert (status, headers["Outbox-Failure"], account.ledger()) == (422, "invalid", [])
    assert "value" in text


@pytest.mark.parametrize(("kind", "form"), INVALID)
def test_the_dispatcher_records_an_invalid_form_with_its_field(typed, account, kind, form):
    account.send_json(f"Vector.{kind}", payload(form))
    message = account.reaches("(last_error IS NOT NULL OR status = 'done')")
    assert (message.error_code, account.ledger()) == ("handler_failed", [])
    # serde's own messages have the word too.
    field = "`value" if typed.is_embedded else "value"
    assert "InvalidPayload" in message.last_error and field in message.last_error


def test_a_value_that_would_be_lost_is_not_enqueued(typed, account):
    events = [{"aggregate_id": account.id, "kind": "lossy", "meaning": "1999"}]
    result = typed.produce(order=account.id, mode="commit", events=events)
    assert result["error"] == "invalid_message"
    assert "value" in result["text"] and "1999" not in result["text"]


def send_unordered(system, account):
    """Returns the aggregate under which the message was stored, once it is done."""
    query = "SELECT messages.outbox_enqueue(%s, %s, %s, %s::jsonb, %s::jsonb, ordered => false)::text"
    [(event_id,)] = system.rows(query, *account.arguments("Scripted", {"action": "key"}))
    stored = Aggregate(system)
    stored.id = f"{account.id}#{event_id}"
    stored.finishes()
    return stored


@pytest.mark.both_layouts
def test_an_unordered_event_has_the_aggregate_id_as_it_was_enqueued(system, account):
    stored = send_unordered(system, account)
    assert stored.ledger() + account.ledger() == ["key", account.id]


def test_an_unordered_event_has_both_aggregate_ids(system, account):
    if system.name == "rust/service":
        pytest.skip("Rust's typed event has only the aggregate id as it was enqueued")
    assert send_unordered(system, account).ledger() == ["key", account.id]


def test_an_ordered_aggregate_id_keeps_its_suffix(account):
    account.id += "#42"
    account.send("Scripted", {"action": "key"})
    account.finishes()
    assert account.ledger() == ["key", account.id]
