-- Called by dispatcher::purge_turn. Takes the turn to purge for $1 seconds, if it is nobody's.
-- Locks the one row of outbox_sample, FOR UPDATE SKIP LOCKED: waits for nobody.
-- Zero rows: it is somebody else's turn, the usual case; or somebody else has the row locked, as for a sample.
--
-- A clock that was set back must not end purging: a turn that ends far later than one taken now is over as well. Far, since
-- whoever comes right after another one may have the earlier now().
UPDATE outbox_sample
SET purging_until = now() + make_interval(secs => $1::double precision)
WHERE one = (
    SELECT s.one
    FROM outbox_sample AS s
    WHERE s.purging_until <= now()
       OR s.purging_until > now() + 2 * make_interval(secs => $1::double precision)
    FOR UPDATE OF s SKIP LOCKED)
RETURNING purging_until AS "until!"
