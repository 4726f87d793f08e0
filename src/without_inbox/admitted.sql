-- Called by without_inbox::admitted. The stored messages that an operator has admitted for consumer $1.
-- Locks nothing.
-- Zero rows: none is waiting.
SELECT message AS "message!" FROM outbox_admitted($1)
