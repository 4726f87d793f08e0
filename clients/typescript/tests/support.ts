import { randomBytes } from "node:crypto";
import type { TestContext } from "node:test";
import { defineEvent, type Inbox, type Reply } from "ordered-outbox";
import { inboxSql, outboxSql } from "ordered-outbox/migrations";
import pg from "pg";
import { Webhook } from "standardwebhooks";
import { z } from "zod";

export const secrets = `whsec_${Buffer.alloc(32, 1).toString("base64")}`;

/** The newest schema version. The package does not export it, so that no migration can follow it. */
export const version: number = (
    await import(new URL("version.generated.js", import.meta.resolve("ordered-outbox")).href)
).NEWEST_VERSION;

export const Paid = defineEvent({ type: "Paid", aggregateType: "order", payload: z.object({ cents: z.number() }) });

export const Scanned = defineEvent({
    type: "Scanned",
    aggregateType: "order",
    payload: "binary",
    contentType: "image/png",
});

export const newId = () => `order-${randomBytes(6).toString("hex")}`;

export interface Database {
    url: string;
    pool: pg.Pool;
    drop(): Promise<void>;
}

async function administer(statement: string): Promise<void> {
    const client = new pg.Client(process.env.DATABASE_URL);
    await client.connect();
    await client.query(statement).finally(() => client.end());
}

export async function emptyDatabase(): Promise<Database> {
    if (!process.env.DATABASE_URL) throw new Error("set DATABASE_URL to a superuser of a PostgreSQL for tests");
    const name = `typescript_${randomBytes(6).toString("hex")}`;
    await administer(`CREATE DATABASE ${name} ENCODING 'UTF8' TEMPLATE template0`);
    const url = Object.assign(new URL(process.env.DATABASE_URL), { pathname: name }).href;
    // The drop may close a connection before the pool has.
    const pool = new pg.Pool({ connectionString: url }).on("error", () => {});
    return { url, pool, drop: () => pool.end().then(() => administer(`DROP DATABASE ${name} WITH (FORCE)`)) };
}

export async function migratedDatabase(): Promise<Database> {
    const database = await emptyDatabase();
    await database.pool.query(outboxSql("public", { version }));
    await database.pool.query(inboxSql("inbox", { version }));
    await database.pool.query("CREATE TABLE ledger (position bigserial, aggregate_id text, event_id text, value text)");
    return database;
}

export async function installedSchemas(pool: pg.Pool): Promise<string[]> {
    const { rows } = await pool.query("SELECT schemaname FROM pg_tables WHERE tablename = 'outbox' ORDER BY 1");
    return rows.map((row) => row.schemaname);
}

export interface SignedRequest {
    body: string;
    headers: Record<string, string>;
}

/** Stores `Paid` in the inbox, and returns the request for it. */
export async function paidRequest(pool: pg.Pool, aggregateId = newId()): Promise<SignedRequest> {
    const query = `SELECT * FROM inbox.outbox_test_request('order', $1, 'Paid', '{"cents": 1}', secret => $2)`;
    return (await pool.query(query, [aggregateId, secrets])).rows[0];
}

export function resigned({ headers }: SignedRequest, body: string): SignedRequest {
    const time = new Date(Number(headers["webhook-timestamp"]) * 1000);
    const signature = new Webhook(secrets).sign(headers["webhook-id"] ?? "", time, body);
    return { body, headers: { ...headers, "webhook-signature": signature } };
}

export function post<Tx>(inbox: Inbox<Tx>, { body, headers }: SignedRequest): Promise<Reply> {
    return inbox.handle(Buffer.from(body), headers);
}

/** One signed batch of the requests' messages. */
export function batchOf(requests: SignedRequest[]): SignedRequest {
    return resigned(requests[0] as SignedRequest, requests.map(({ body }) => `\x1e${body}\n`).join(""));
}

/** A batch with one `Paid` for each aggregate id. */
export async function paidBatch(pool: pg.Pool, ...aggregateIds: string[]): Promise<SignedRequest> {
    const requests: SignedRequest[] = [];
    for (const id of aggregateIds) requests.push(await paidRequest(pool, id));
    return batchOf(requests);
}

export function statuses({ body }: Reply): (number | null)[] {
    return JSON.parse(body).results.map((result: Reply | null) => result?.status ?? null);
}

/** Keeps a slow machine from cutting a batch short. Only the test moves `ms`. */
export function stopClock(t: TestContext): { ms: number } {
    const clock = { ms: Math.ceil(performance.now()) };
    t.mock.method(performance, "now", () => clock.ms);
    return clock;
}
