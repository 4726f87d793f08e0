import assert from "node:assert/strict";
import { after, test } from "node:test";
import type { StandardSchemaV1 } from "@standard-schema/spec";
import { defineEvent, Inbox, InvalidMessageError, Outbox } from "ordered-outbox";
import { pgAdapter } from "ordered-outbox/pg";
import { deliver, enqueuedBy } from "ordered-outbox/testing";
import * as v from "valibot";
import { z } from "zod";
import { migratedDatabase, newId, paidRequest, post, resigned, secrets } from "./support.js";

const { pool, drop } = await migratedDatabase();
after(drop);
const adapter = pgAdapter(pool);

function receiver(payload: StandardSchemaV1) {
    const event = defineEvent({ type: "Paid", aggregateType: "order", payload });
    const received: unknown[] = [];
    return { event, received, inbox: new Inbox(adapter, { secrets }).on(event, async (e) => received.push(e.payload)) };
}

async function roundTrip(schema: StandardSchemaV1, payload: unknown): Promise<unknown> {
    const { event, inbox, received } = receiver(schema);
    await deliver(inbox, event.message(newId(), payload));
    return received[0];
}

/** What a handler gets for JSON that another language wrote. */
async function read(json: string, schema: StandardSchemaV1 = z.unknown()): Promise<unknown> {
    const { inbox, received } = receiver(schema);
    const request = await paidRequest(pool);
    await post(inbox, resigned(request, request.body.replace('{"cents": 1}', json)));
    return received[0];
}

const mixed = { count: 2, rate: 0.1, ids: [1n, -(2n ** 63n), 2n ** 53n + 1n], note: '"9007199254740993\\' };

test("Zod gets numbers and bigints as declared", async () => {
    const schema = z.object({ count: z.number(), rate: z.number(), ids: z.array(z.bigint()), note: z.string() });
    assert.deepEqual(await roundTrip(schema, mixed), mixed);
});

test("Valibot gets numbers and bigints as declared", async () => {
    const schema = v.object({ count: v.number(), rate: v.number(), ids: v.array(v.bigint()), note: v.string() });
    assert.deepEqual(await roundTrip(schema, mixed), mixed);
});

test("a payload can be one bigint", async () => assert.equal(await roundTrip(z.bigint(), 7n), 7n));

test("a bigint ignores an added toJSON", async (t) => {
    Object.assign(BigInt.prototype, { toJSON: () => "patched" });
    t.after(() => Reflect.deleteProperty(BigInt.prototype, "toJSON"));
    assert.equal(await roundTrip(z.unknown(), 2n ** 60n), 2n ** 60n);
});

test("a large integer is no number", async () => {
    await assert.rejects(roundTrip(z.number(), 2n ** 53n + 1n), { name: "PermanentError" });
});

test("no number is rounded", async () => {
    assert.deepEqual(
        await read("[9007199254740991, 9007199254740992, 0.30000000000000004, 2.50000000000000000000, 0.0, 1e3]"),
        [9007199254740991, 9007199254740992n, 0.30000000000000004, 2.5, 0, 1000],
    );
    const inexact = ["0.1234567890123456789", "9007199254740993.0", "1e400", "-1E-400"];
    for (const number of inexact) assert.equal(await read(number), number);
});

test("a megabyte of escapes is parsed", async () => {
    const payload = { id: 2n ** 60n, text: '"'.repeat(500_000) };
    assert.deepEqual(await roundTrip(z.unknown(), payload), payload);
});

test("a schema can transform, asynchronously", async () => {
    const schema = z.iso.datetime().transform(async (text) => new Date(text));
    assert.deepEqual(await roundTrip(schema, new Date(0)), new Date(0));
});

test("a problem names members, not values", async () => {
    await assert.rejects(roundTrip(v.object({ cards: v.array(v.number()) }), { cards: ["s3cret"] }), {
        message: "Paid does not match its schema at payload.cards.0",
    });
});

const unwritable = {
    NaN: { cents: Number.NaN },
    Infinity: [Number.POSITIVE_INFINITY],
    "an unsafe integer": { cents: 2 ** 53 },
    "a promise": { order: Promise.resolve() },
    "a Map": new Map([[1, 2]]),
    "a function": { total: () => 1 },
    "an invalid Date": { at: new Date("soon") },
    "a hole": [undefined],
    nothing: undefined,
    "half a character": "\uD83D",
};
for (const [name, payload] of Object.entries(unwritable)) {
    test(`enqueue rejects ${name}`, async () => {
        const message = receiver(z.unknown()).event.message(newId(), payload);
        await assert.rejects(new Outbox(adapter).enqueueWithoutTransaction(message), InvalidMessageError);
    });
}

const enqueue = (schema: StandardSchemaV1, payload: unknown) =>
    new Outbox(adapter).enqueueWithoutTransaction(receiver(schema).event.message(newId(), payload));

for (const [name, schema] of Object.entries(z.coerce)) {
    test(`deliver finds a null that z.coerce.${name} converts`, () =>
        assert.rejects(roundTrip(z.object({ rows: z.array(schema()) }), { rows: [1, null] }), {
            message: / at payload.rows.1\b/,
        }));
}

test("null can have a default", async () => {
    const schema = z.object({
        fee: z
            .int()
            .nullable()
            .transform((fee) => fee ?? 0),
        paid: z.boolean().catch(false),
        note: z.unknown().transform((note) => note ?? false),
        at: z.coerce.date().nullable(),
    });
    const nulls = { fee: null, paid: null, note: null, at: null };
    assert.deepEqual(await roundTrip(schema, nulls), { fee: 0, paid: false, note: false, at: null });
});

test("deliver finds an integer that a coercion rounds", () =>
    assert.rejects(roundTrip(z.coerce.number(), 2n ** 53n + 1n), /integer at payload that its schema rounds/));

class Price {
    readonly #cents = 1999;
    get cents(): number {
        return this.#cents;
    }
}

class UnderscoredPrice {
    readonly _cents = 1999;
    get cents(): number {
        return this._cents;
    }
}

const price = z.object({ cents: z.int().default(0) });
const refund = { cents: 1999, reason: "damaged" };
const [fee, charge] = [z.object({ cents: z.int(), rate: z.number() }), z.object({ cents: z.int() })];
const movement = z.union([fee, charge, charge.extend({ reason: z.string() })]);
const valibotMovement = v.union([v.object({ cents: v.number() }), v.object({ cents: v.number(), reason: v.string() })]);
const method = z.union([z.object({ card: z.string().optional() }), z.object({ iban: z.string().optional() })]);
const valibotMethod = v.union([v.object({ card: v.optional(v.string()) }), v.object({ iban: v.string() })]);

const changing: Record<string, [StandardSchemaV1, unknown, string]> = {
    "a getter of a renamed field": [price, new UnderscoredPrice(), "at payload.cents:"],
    "an object with only getters": [
        z.object({ price }),
        { price: Object.create({ cents: 1999 }) },
        "at payload.price.cents:",
    ],
    "private fields": [z.unknown(), { price: new Price() }, "member price is"],
    "a renaming toJSON": [price, { cents: 1999, toJSON: () => ({ amount: 1999 }) }, "at payload.cents:"],
    "a toJSON that renames and converts": [
        price,
        { cents: 1999, toJSON: () => ({ euros: 19.99 }) },
        "at payload.cents:",
    ],
    "an ambiguous Zod union": [z.array(movement), [{ cents: 1 }, refund], "lose payload.1.reason"],
    "an ambiguous Valibot union": [valibotMovement, refund, "lose payload.reason"],
    "a Zod union of optional members": [method, { iban: "1999" }, "lose payload.iban"],
    "a Valibot union of optional members": [valibotMethod, { iban: "1999" }, "lose payload.iban"],
};
for (const [name, [schema, payload, member]] of Object.entries(changing)) {
    test(`enqueue rejects ${name}`, () =>
        assert.rejects(
            enqueue(schema, payload),
            (error) =>
                error instanceof InvalidMessageError && error.message.includes(member) && !/1999/.test(error.message),
        ));
}

const at = new Date(0);
const unchanged: Record<string, [StandardSchemaV1, unknown]> = {
    "a member that the schema strips": [charge, refund],
    "a member that no alternative has": [movement, { cents: 1, note: "" }],
    "an unknown member beside optional ones": [method, { note: "" }],
    "a member of an alternative that does not match": [movement, { cents: 1, reason: null }],
    "a random default": [z.object({ at: z.coerce.date(), id: z.number().default(Math.random) }), { at }],
    "a random transform": [z.object({ at: z.coerce.date(), n: z.int().transform(Math.random) }), { at, n: 1 }],
    "a renaming transform": [charge.transform(({ cents }) => ({ amount: cents })), { cents: 1 }],
    "a union whose first alternative renames a member": [
        z.union([
            charge.extend({ reason: z.string() }).transform((r) => ({ note: r.reason })),
            z.object({ reason: z.string() }),
        ]),
        refund,
    ],
    "a subclass with no new field": [
        price,
        new (class extends class {
            cents = 1;
        } {})(),
    ],
    "a transform that drops nulls": [
        z.object({ note: z.unknown() }).transform(({ note }) => (note === null ? {} : { note })),
        { note: null },
    ],
    "a Date for a string": [z.tuple([z.iso.datetime(), z.coerce.string()]), [at, at]],
    "an untyped Date and bigint": [z.unknown(), { at, id: 1n, zero: -0, none: undefined }],
    "an instance with fields": [charge, Object.assign(new (class {})(), { cents: 1 })],
    "an empty instance with a method": [
        z.object({}),
        new (class {
            describe() {}
        })(),
    ],
    "an object with toJSON": [z.coerce.string(), new URL("https://example.com/")],
};
for (const [name, [schema, payload]] of Object.entries(unchanged)) {
    test(`enqueue accepts ${name}`, () => assert.doesNotReject(enqueue(schema, payload)));
}

test("a payload can be reused at once", async () => {
    const payload = { at: new Date(0) };
    const enqueuing = enqueue(z.object({ at: z.coerce.date() }), payload);
    payload.at.setTime(1);
    await assert.doesNotReject(enqueuing);
});

const timeIn = (unitMs: number) => z.union([z.date(), z.int().transform((units) => new Date(units * unitMs))]);
const writtenIn = (unitMs: number) => Object.assign(new Date(1999), { toJSON: () => Math.floor(1999 / unitMs) });
const zeroForNull = z.coerce
    .number()
    .nullish()
    .transform((n) => n ?? 0);

/** Each has a schema, the producer's value, and the handler's. */
const conversions: Record<string, [StandardSchemaV1, unknown, unknown]> = {
    "a time in seconds": [timeIn(1000), writtenIn(1000), new Date(1000)],
    "a time in milliseconds": [timeIn(1), writtenIn(1), new Date(1999)],
    "a masked card number": [z.coerce.string(), { toString: () => "1999", toJSON: () => "**99" }, "**99"],
    "a member that toJSON omits": [
        z.object({ id: z.int(), pin: z.int().optional() }),
        { id: 1, pin: 1999, note: "", toJSON: () => ({ id: 1, note: "" }) },
        { id: 1 },
    ],
    "a private field beside public ones": [price, Object.assign(new Price(), { currency: "EUR" }), { cents: 0 }],
    "a coerced null": [z.object({ fee: zeroForNull }), { fee: null }, { fee: 0 }],
    "a rounded integer": [z.bigint().transform(Number), 2n ** 53n + 1n, 2 ** 53],
};
for (const [name, [schema, payload, arriving]] of Object.entries(conversions)) {
    const outbox = new Outbox(adapter);
    const inexact = defineEvent({ type: "Paid", aggregateType: "order", payload: schema, exact: false });
    const listed = (event: typeof inexact) =>
        enqueuedBy(outbox, () => outbox.enqueueWithoutTransaction(event.message(newId(), payload)));
    const namesTheOption = (error: unknown) =>
        error instanceof InvalidMessageError &&
        /at payload.*exact: false$/.test(error.message) &&
        !/99/.test(error.message);

    test(`enqueue finds ${name}`, () => assert.rejects(enqueue(schema, payload), namesTheOption));

    test(`deliver finds ${name}`, () => assert.rejects(roundTrip(schema, payload), namesTheOption));

    test(`with exact: false, enqueuedBy accepts ${name}`, async () => assert.equal((await listed(inexact)).length, 1));

    test(`with exact: false, deliver passes on ${name}`, async () => {
        const { inbox, received } = receiver(schema);
        await deliver(inbox, inexact.orTombstone().message(newId(), payload), undefined, { rollbackCheck: false });
        assert.deepEqual(received, [arriving]);
    });
}

test("a handler gets the null that its schema converts", async () => assert.equal(await read("null", zeroForNull), 0));

test("a larger payload is not validated more often", async () => {
    const validations = async (length: number) => {
        let count = 0;
        const zeroByDefault = z
            .number()
            .nullish()
            .transform((n) => n ?? 0);
        const rows = z.array(z.object({ at: z.coerce.date(), fee: zeroByDefault }));
        const counting = z.preprocess((value) => ++count && value, rows);
        await enqueue(
            counting,
            Array.from({ length }, () => ({ at, fee: null, unknown: 1 })),
        );
        return count;
    };
    assert.equal(await validations(5000), await validations(1));
});
