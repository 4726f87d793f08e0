// The service that tests/conformance/README.md describes.
import { setTimeout as sleep } from "node:timers/promises";
import { context, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import {
    DeferError,
    defineEvent,
    enqueuedAggregateId,
    Inbox,
    InvalidMessageError,
    LockTimeoutError,
    type Message,
    NoTransactionError,
    Outbox,
    PermanentError,
    type ReceivedEvent,
} from "ordered-outbox";
import { expressHandler } from "ordered-outbox/express";
import { z } from "zod";
import { type Driver, tenants } from "./driver.js";
import { money, VECTORS } from "./vectors.js";

const Booked = defineEvent({ type: "Booked", aggregateType: "order", payload: z.object({ cents: z.int64() }) });
const Noted = defineEvent({ type: "Noted", aggregateType: "order", payload: "text" });
const Scripted = defineEvent({ type: "Scripted", aggregateType: "order", payload: z.object({ action: z.string() }) });
const Scanned = defineEvent({
    type: "Scanned",
    aggregateType: "order",
    payload: "binary",
    contentType: "application/x-scan",
});
const Priced = defineEvent({ type: "Priced", aggregateType: "order", payload: z.object({ cents: z.int() }) });
const PricedV2 = defineEvent({
    type: "Priced.v2",
    aggregateType: "order",
    payload: z.object({ amount: money, currency: z.string().default("EUR") }),
});
const carriers = process.env.RELEASE === "next" ? ["POST", "DRONE"] : ["POST"];
const Shipped = defineEvent({
    type: "Shipped",
    aggregateType: "order",
    payload: z.object({ carrier: z.enum(carriers) }),
});

class Boom extends Error {}

type Content = { cents: string } | { text: string } | { hex: string } | { kind: string; meaning: string };

interface Production {
    order: string;
    events: ({ aggregate_id: string } & Content)[];
    mode: "commit" | "rollback" | "outside" | "allowed" | "separately" | "ignoring";
    traceparent?: string;
}

function newInbox<Tx>(driver: Driver<Tx>, outbox: Outbox<Tx>): Inbox<Tx> {
    const book = async (event: ReceivedEvent<unknown>, tx: Tx, value: string) =>
        await driver.book(tx, { aggregate_id: event.aggregateId, event_id: event.id, value });
    const tryTo = async (tx: Tx, statement: string) => Promise.allSettled([driver.execute(tx, statement)]);
    const price = (event: ReceivedEvent<unknown>, tx: Tx, { amount, currency }: { amount: string; currency: string }) =>
        book(event, tx, `${amount} ${currency}`);

    const inbox = new Inbox(driver.adapter, {
        schema: process.env.HANDLER_SCHEMA ?? "",
        secrets: process.env.WEBHOOK_SECRETS,
        timeoutMs: 1500,
    });
    for (const vector of VECTORS.values()) {
        inbox.on(vector.event, (event, tx) => book(event, tx, vector.meaning(event.payload)));
    }
    return inbox
        .on(Priced, (event, tx) =>
            price(event, tx, { amount: (event.payload.cents / 100).toFixed(2), currency: "EUR" }),
        )
        .on(PricedV2, (event, tx) => price(event, tx, event.payload))
        .on(Shipped, (event, tx) => book(event, tx, event.payload.carrier))
        .on(Booked, (event, tx) => book(event, tx, String(event.payload.cents)))
        .on(Noted, (event, tx) => book(event, tx, event.payload))
        .on(Scanned.orTombstone(), (event, tx) =>
            book(event, tx, event.payload ? Buffer.from(event.payload).toString("hex") : "tombstone"),
        )
        .ignore("Ignored", "Noted")
        .on(Scripted, async (event, tx) => {
            const { action } = event.payload;
            await book(event, tx, action);
            if (action === "raise") throw new Boom("no account");
            if (action === "reject") throw new PermanentError("closed account");
            if (action === "defer") throw new DeferError("not yet", { delayMs: 30_000 });
            if (action === "sleep") await Promise.allSettled([sleep(2500).then(() => book(event, tx, "late"))]);
            if (action === "swallow") await tryTo(tx, "SELECT 1/0");
            if (action === "rollback") await tryTo(tx, "ROLLBACK");
            if (action === "commit") await tryTo(tx, "COMMIT");
            if (action === "enqueue") await outbox.enqueue(tx, Booked.message(event.aggregateId, { cents: 1n }));
            if (action === "forward") {
                const { aggregateId, headers } = event;
                await outbox.enqueue(tx, Scripted.message(aggregateId, { action: "cause" }, { headers }));
            }
            if (action === "lose") {
                await Promise.allSettled([outbox.enqueue(tx, Noted.message(event.aggregateId, "a".repeat(2 ** 20)))]);
            }
            if (action === "tenant") {
                tenants.wereSet = true;
                await driver.execute(tx, "SET app.tenant = 'acme'");
                await book(event, tx, "for the tenant");
            }
            if (action === "role") {
                await driver.execute(tx, `SET LOCAL ROLE ${process.env.RESTRICTED_ROLE}`);
                await book(event, tx, "restricted");
            }
            if (action === "key") await book(event, tx, enqueuedAggregateId(event));
            if (action === "cause")
                await book(event, tx, event.cause ? `${event.cause.source} ${event.cause.id}` : "none");
        });
}

async function enqueue<Tx>(driver: Driver<Tx>, outbox: Outbox<Tx>, { order, events, mode }: Production) {
    const messages = events.map((event): Message => {
        if ("kind" in event) return VECTORS.get(event.kind)?.message(event.aggregate_id, event.meaning) as Message;
        if ("text" in event) return Noted.message(event.aggregate_id, event.text);
        if ("hex" in event) return Scanned.message(event.aggregate_id, Buffer.from(event.hex, "hex"));
        return Booked.message(event.aggregate_id, { cents: BigInt(event.cents) });
    });
    if (mode === "allowed") return outbox.enqueueWithoutTransaction(messages);
    if (mode === "outside") return outbox.enqueue(driver.outside as Tx, messages);
    let ids: string[] = [];
    try {
        await driver.transaction(async (tx) => {
            await driver.execute(tx, "SET LOCAL lock_timeout = '1s'");
            await driver.execute(tx, `INSERT INTO orders (id) VALUES ('${order.replaceAll("'", "''")}')`);
            if (mode === "ignoring") await Promise.allSettled([outbox.enqueue(tx, messages)]);
            else if (mode === "separately") ids = await Promise.all(messages.map((one) => outbox.enqueue(tx, one)));
            else ids = await outbox.enqueue(tx, messages);
            if (mode === "rollback") throw new Boom();
        });
    } catch (error) {
        if (mode !== "ignoring" && !(error instanceof Boom)) throw error;
    }
    return ids;
}

async function produce<Tx>(driver: Driver<Tx>, outbox: Outbox<Tx>, request: Production) {
    const [, traceId, spanId, flags] = request.traceparent?.split("-") ?? [];
    const active =
        traceId && spanId
            ? trace.setSpanContext(context.active(), { traceId, spanId, traceFlags: Number(flags) })
            : context.active();
    try {
        return { ids: await context.with(active, () => enqueue(driver, outbox, request)) };
    } catch (error) {
        if (error instanceof NoTransactionError) return { error: "no_transaction", text: error.message };
        if (error instanceof InvalidMessageError) return { error: "invalid_message", text: error.message };
        if (error instanceof LockTimeoutError) return { error: "lock_timeout", text: error.message };
        throw error;
    }
}

export async function serve<Tx>(driver: Driver<Tx>, server: string): Promise<void> {
    context.setGlobalContextManager(new AsyncLocalStorageContextManager());
    const outbox = new Outbox(driver.adapter, { schema: "messages" });
    const inbox = newInbox(driver, outbox);
    await Promise.all([outbox.checkSchema(), inbox.checkSchema()]);
    const port = Number(process.env.PORT);
    if (server === "express") {
        const { default: express } = await import("express");
        express()
            .use("/produce", express.json({ limit: "10mb" }))
            .get("/health", (_request, response) => response.end())
            .post("/events", expressHandler(inbox))
            .post("/produce", async (request, response) => response.json(await produce(driver, outbox, request.body)))
            .listen(port, "127.0.0.1");
    } else {
        const [{ Hono }, node] = await Promise.all([import("hono"), import("@hono/node-server")]);
        const app = new Hono()
            .get("/health", (c) => c.text(""))
            .post("/events", (c) => inbox.fetch(c.req.raw))
            .post("/produce", async (c) => c.json(await produce(driver, outbox, await c.req.json())));
        node.serve({ fetch: app.fetch, port, hostname: "127.0.0.1" });
    }
}
