import assert from "node:assert/strict";
import { after, before, beforeEach, test } from "node:test";

process.env.DATABASE_URL = process.env.TEST_DATABASE_URL || assert.fail("set TEST_DATABASE_URL");
const { database } = await import("./database.js");
const { placeOrder } = await import("./shop.js");

before(() => database.initialize());
// placeOrder commits, so each test starts by emptying the outbox.
beforeEach(() => database.query("TRUNCATE messages.outbox"));
after(() => database.destroy());

test("an order leads to its message", async () => {
  const order = await placeOrder("customer-8", 1999);
  const messages = await database.query(
    "SELECT event_type, payload FROM messages.outbox ORDER BY id",
  );
  assert.deepEqual(messages, [{ event_type: "OrderPlaced", payload: { ...order } }]);
});
