import pg from "pg";

/** A Lambda function that fills the inbox from an SQS trigger. `outbox run --webhook` dispatches it. */
export async function handler(event) {
  const client = new pg.Client({ connectionString: process.env.DATABASE_URL });
  await client.connect();
  try {
    await client.query("SELECT billing.outbox_receive($1)", [JSON.stringify(event.Records)]);
  } finally {
    await client.end();
  }
}
