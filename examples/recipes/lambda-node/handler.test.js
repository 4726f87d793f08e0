import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { beforeEach, test } from "node:test";
import pg from "pg";
import { handler } from "./handler.js";

process.env.DATABASE_URL = process.env.TEST_DATABASE_URL || assert.fail("set TEST_DATABASE_URL");

const record = (customer, id, body) => ({
  messageId: `${customer}/${id}`,
  body,
  attributes: { MessageGroupId: customer, MessageDeduplicationId: `shop-${id}` },
  messageAttributes: {
    "outbox-id": { stringValue: String(id), dataType: "Number" },
    "aggregate-type": { stringValue: "customer", dataType: "String" },
  },
});

async function query(sql) {
  const client = new pg.Client({ connectionString: process.env.DATABASE_URL });
  await client.connect();
  return client.query(sql).finally(() => client.end());
}

// The marks of an earlier test would turn this test's messages into duplicates.
beforeEach(() =>
  query(`TRUNCATE spent, messages.outbox_consumer_marks, messages.outbox_consumer_ids,
    messages.outbox_consumer_redriven, messages.outbox_consumer_late RESTART IDENTITY`),
);

async function spent() {
  const { rows } = await query("SELECT customer, cents FROM spent ORDER BY customer");
  return rows.map(({ customer, cents }) => [customer, cents]);
}

test("a failed message holds back its own group only", async () => {
  const failing = record("ann", 2, "no JSON");
  const batch = [record("ann", 1, '{"cents": 100}'), failing, record("ann", 3, '{"cents": 300}')];
  const other = record("bob", 4, '{"cents": 5}');
  const { batchItemFailures } = await handler({ Records: [...batch, other, other] });
  assert.deepEqual(batchItemFailures, [{ itemIdentifier: "ann/2" }, { itemIdentifier: "ann/3" }]);
  assert.deepEqual(await spent(), [["ann", 100], ["bob", 5]]);

  failing.body = '{"cents": 200}';
  assert.deepEqual(await handler({ Records: batch }), { batchItemFailures: [] });
  assert.deepEqual(await spent(), [["ann", 600], ["bob", 5]]);
});

test("a late message is applied once it is admitted", async () => {
  await handler({ Records: [record("cy", 6, '{"cents": 60}'), record("cy", 5, '{"cents": 5}')] });
  assert.equal(new Map(await spent()).get("cy"), 60);
  execSync("outbox consumer admit 1 --schema messages --reason test");
  await handler({ Records: [] });
  assert.equal(new Map(await spent()).get("cy"), 65);
});
