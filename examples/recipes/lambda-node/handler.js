import pg from "pg";

/**
 * For an SQS trigger with `FunctionResponseTypes: [ReportBatchItemFailures]`; Lambda ignores what is returned without it.
 * After a failure, the later messages of the same group count as failed, too: otherwise they would overtake it.
 */
export async function handler(event) {
  const failedGroups = new Set();
  const batchItemFailures = [];
  const client = new pg.Client({ connectionString: process.env.DATABASE_URL });
  await client.connect();
  try {
    await applyAdmitted(client);
    for (const record of event.Records) {
      const group = record.attributes.MessageGroupId;
      if (!failedGroups.has(group)) {
        try {
          await applyOrder(client, record);
          continue;
        } catch (error) {
          console.error(`${group}: message ${record.messageId} failed:`, error);
          failedGroups.add(group);
        }
      }
      batchItemFailures.push({ itemIdentifier: record.messageId });
    }
  } finally {
    await client.end();
  }
  return { batchItemFailures };
}

/** Late messages that an operator has admitted. One that fails stays listed, and must not fail the batch. */
async function applyAdmitted(client) {
  const { rows } = await client.query("SELECT message FROM messages.outbox_admitted('billing')");
  for (const { message } of rows) {
    await applyOrder(client, JSON.parse(message)).catch((error) => console.error("an admitted message failed:", error));
  }
}

/** Applies only a new message, but always commits: that stores a late one. Lambda then deletes it from the queue. */
async function applyOrder(client, record) {
  const { MessageGroupId: customer, MessageDeduplicationId: deduplicationId } = record.attributes;
  const type = record.messageAttributes["aggregate-type"].stringValue;
  const id = record.messageAttributes["outbox-id"].stringValue;
  await client.query("BEGIN");
  try {
    const { rows } = await client.query(
      "SELECT messages.outbox_deduplicate('billing', $1, $2, $3, $4, $5) AS result",
      [deduplicationId, type, customer, id, JSON.stringify(record)],
    );
    if (rows[0].result === "new") {
      await client.query(
        "INSERT INTO spent VALUES ($1, $2) ON CONFLICT (customer) DO UPDATE SET cents = spent.cents + excluded.cents",
        [customer, JSON.parse(record.body).cents],
      );
    }
    await client.query("COMMIT");
  } catch (error) {
    await client.query("ROLLBACK");
    throw error;
  }
}
