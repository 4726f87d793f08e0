-- Called by inbox::compare. Notes the responses $3 to the messages $1 under the leases $2.
-- Locks the aggregates of refusals in shared mode if no handler has them: waits for nobody.
-- Never zero rows: always one, with an effect for each response.
SELECT outbox_requires_apply() OR outbox_required_types() <> '{}' AS "is_required!",
       outbox_compare($1::bigint[], $2::bigint[], $3::text[]) AS "effects!: Vec<Option<Effect>>"
