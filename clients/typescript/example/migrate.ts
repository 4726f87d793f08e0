import { inboxSql, outboxSql } from "ordered-outbox/migrations";
import { sql } from "./app.ts";

const tables = "CREATE TABLE orders (id text); CREATE TABLE ledger (order_id text, cents int)";
await sql.unsafe(outboxSql("public", { version: 68 }));
await sql.unsafe(inboxSql("inbox", { version: 68 }));
await sql.unsafe(tables);
await sql.end();
