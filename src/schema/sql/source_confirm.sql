-- Called by schema::source::confirm_original. Audits that $1 has confirmed it, why ($2), and for a move within $3 seconds.
-- Locks the row of outbox_identity.
-- Never zero rows: always one.
SELECT outbox_confirm_original($1::text, $2::text, make_interval(secs => $3::double precision)) AS "source!"
