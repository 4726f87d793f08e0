import assert from "node:assert/strict";
import { after, beforeEach, test } from "node:test";

process.env.DATABASE_URL = process.env.TEST_DATABASE_URL || assert.fail("set TEST_DATABASE_URL");
const { placeOrder, prisma } = await import("./shop.js");

// placeOrder commits, so each test starts by emptying the outbox.
beforeEach(() => prisma.$executeRaw`TRUNCATE messages.outbox`);
after(() => prisma.$disconnect());

test("an order leads to its message", async () => {
  const order = await placeOrder("customer-8", 1999);
  const messages = await prisma.$queryRaw`
    SELECT event_type, payload FROM messages.outbox ORDER BY id`;
  assert.deepEqual(messages, [{ event_type: "OrderPlaced", payload: order }]);
});
