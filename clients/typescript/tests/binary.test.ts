import assert from "node:assert/strict";
import { after, test } from "node:test";
import { defineEvent, type EventDefinition, Inbox, type Message, Outbox } from "ordered-outbox";
import { pgAdapter } from "ordered-outbox/pg";
import { deliver, enqueuedBy } from "ordered-outbox/testing";
import { migratedDatabase, newId, Paid, Scanned, secrets } from "./support.js";

const { pool, drop } = await migratedDatabase();
after(drop);
const adapter = pgAdapter(pool);
const outbox = new Outbox(adapter);

/** The payloads that a handler of the event gets. */
async function received<Input, Output>(event: EventDefinition<Input, Output>, message: Message): Promise<Output[]> {
    const payloads: Output[] = [];
    const inbox = new Inbox(adapter, { secrets }).on(event, async ({ payload }) => payloads.push(payload));
    await deliver(inbox, message, undefined, { rollbackCheck: false });
    return payloads;
}

for (const length of [0, 256, 700_000]) {
    test(`deliver passes ${length} bytes`, async () => {
        const bytes = Uint8Array.from({ length }, (_, place) => place);
        assert.deepEqual(await received(Scanned, Scanned.message(newId(), bytes)), [bytes]);
    });
}

test("only the viewed part of a Buffer is sent", async () => {
    const message = Scanned.message(newId(), Buffer.from([1, 2, 3]).subarray(1, 2));
    assert.deepEqual(await received(Scanned, message), [Uint8Array.of(2)]);
});

test("bytes of JSON stay bytes", async () => {
    const event = defineEvent({ type: "T", aggregateType: "t", payload: "binary", contentType: "application/json" });
    const bytes = new TextEncoder().encode(" {} ");
    assert.deepEqual(await received(event, event.message(newId(), bytes)), [bytes]);
});

test("enqueuedBy returns the bytes", async () => {
    const id = newId();
    const enqueue = () => outbox.enqueueWithoutTransaction(Scanned.message(id, Uint8Array.of(0, 255)));
    assert.deepEqual(await enqueuedBy(outbox, enqueue), [Scanned.message(id, Uint8Array.of(0, 255))]);
});

test("a JSON event can accept a tombstone", async () => {
    const event = Paid.orTombstone();
    assert.deepEqual(await received(event, event.message(newId(), null)), [null]);
    assert.deepEqual(await received(event, event.message(newId(), { cents: 1 })), [{ cents: 1 }]);
});

test("a tombstone is not zero bytes", async () => {
    await assert.rejects(
        received(Scanned, Scanned.orTombstone().message(newId(), null)),
        /PermanentError: .*orTombstone/,
    );
});

const invalid: [RegExp, Message][] = [
    [/must be a Uint8Array/, Scanned.message(newId(), "AA==" as never)],
    [/outbox-binary is reserved/, Paid.message(newId(), { cents: 1 }, { headers: { "outbox-binary": "image/png" } })],
    [/tombstone cannot be enqueued/, Scanned.orTombstone().message(newId(), null)],
];
for (const [reason, message] of invalid) {
    test(`enqueue fails with: ${reason.source}`, async () => {
        await assert.rejects(outbox.enqueueWithoutTransaction(message), {
            name: "InvalidMessageError",
            message: reason,
        });
    });
}

test("only a binary event has a content type", () => {
    const names = { type: "T", aggregateType: "t" };
    assert.throws(() => defineEvent({ ...names, payload: "binary", contentType: "png" }), /needs a contentType/);
    // @ts-expect-error
    assert.throws(() => defineEvent({ ...names, payload: "binary" }), /needs a contentType/);
    // @ts-expect-error
    assert.throws(() => defineEvent({ ...names, payload: "text", contentType: "text/xml" }), /remove it/);
});
