-- Called by schema::has_legacy_form. Whether consumers can still call outbox_consume.
-- Locks nothing.
-- Never zero rows: always one.
SELECT to_regprocedure(quote_ident(current_schema()) || '.outbox_consume(text, bigint)') IS NOT NULL AS "has_it!"
