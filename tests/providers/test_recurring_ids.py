"""Why the guide asks for a date in the id of a recurring event."""

import pytest
from ordered_outbox import EventType, Outbox
from service import inbox

DUE = EventType("RenewalDue", aggregate_type="subscription", payload=str)
RENEWED = EventType("Renewed", aggregate_type="subscription", payload=str)


@inbox.on(DUE)
def renew(event, tx):
    Outbox().enqueue(tx, RENEWED(event.aggregate_id, "one year"))


@pytest.mark.parametrize(
    ("ids", "renewals"), [(["renewal-42", "renewal-42"], 1), (["renewal-42-2026-03-01", "renewal-42-2027-03-01"], 2)]
)
def test_only_a_new_id_has_an_effect_in_the_next_inbox(service, ids, renewals):
    service.outbox("migrate", schema="public")
    service.outbox("migrate", "--inbox", schema="ledger")
    for event_id in ids:
        assert inbox.receive(
            source="cron", id=event_id, aggregate_type="subscription", aggregate_id="sub-42", type=DUE.name, body="due"
        )
        service.outbox("run", "--drain", "--fail-if-left", *service.run_options)
        service.outbox("run", "--drain", "--fail-if-left", "--listen=off", "--queue-url=inbox:ledger", schema="public")
        service.query("UPDATE inbox.outbox_received SET received_at = now() - interval '1 year' RETURNING 1")
        service.outbox("purge", "--older-than=1ms")
    assert service.query("SELECT count(*) FROM public.outbox") == [(2,)]
    assert service.query("SELECT count(*) FROM ledger.outbox") == [(renewals,)]
