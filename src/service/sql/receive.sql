-- Called by Service::store_external, which fills in the schema. $7 says whether to skip the event.
-- Locks the event's id, then the guard row of its aggregate, and waits for both.
-- Never zero rows: whether the event was stored.
SELECT CASE WHEN $7 THEN {schema}.outbox_receive_unhandled_event($1, $2, $3, $4, $5, $6)
            ELSE {schema}.outbox_receive_event($1, $2, $3, $4, $5, $6) END
