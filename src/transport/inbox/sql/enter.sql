-- Called by transport::inbox::storing. Selects the inbox in the schema $1 for the rest of the transaction.
-- Locks nothing. The timeout keeps an inbox that hangs from holding the locks of those before it (P12).
-- Never zero rows: always one.
SELECT set_config('search_path', quote_ident($1::text), true) AS search_path,
       set_config('statement_timeout', '1s', true) AS timeout
