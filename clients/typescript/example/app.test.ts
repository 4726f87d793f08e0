import assert from "node:assert/strict";
import { after, test } from "node:test";
import { deliver, enqueuedBy, withRollback } from "ordered-outbox/testing";
import { adapter, app, inbox, OrderPaid, outbox, sql } from "./app.ts";

after(() => sql.end());
test("a payment is announced, and booked once", async () => {
    const paid = OrderPaid.message("order-7", { cents: 1999 });
    const pay = () => app.request("/orders/7", { method: "POST" });
    assert.deepEqual(await enqueuedBy(outbox, pay), [paid]);
    await withRollback(adapter, async (tx) => {
        await deliver(inbox, OrderPaid.message("order-8", { cents: 5 }), tx); // twice
        assert.equal((await tx`SELECT FROM ledger WHERE order_id = 'order-8'`).length, 1);
    });
});
