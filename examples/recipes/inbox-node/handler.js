import express from "express";
import pg from "pg";
import { Webhook } from "standardwebhooks";

const app = express();
const webhook = new Webhook(process.env.WEBHOOK_SECRET);
const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
pool.on("error", (error) => console.error(error.message)); // an idle connection was closed

// The signature covers the raw body. Express's default limit of 100 kB would reject large messages.
app.post("/events", express.raw({ type: "*/*", limit: "10mb" }), async (request, response) => {
  let event;
  try {
    event = webhook.verify(request.body, request.headers);
  } catch {
    return response.status(401).send("invalid signature");
  }
  if (!Number.isSafeInteger(event.data?.cents)) {
    return response.status(422).set("Outbox-Failure", "permanent").send("cents must be an integer");
  }
  // One statement is one transaction. For more, use BEGIN and COMMIT on one client of the pool.
  const apply = "INSERT INTO ledger SELECT $2, $3 WHERE billing.outbox_apply($1)";
  await pool.query(apply, [event.idempotencykey, event.subject, event.data.cents]);
  response.sendStatus(204);
});

app.use((error, _request, response, _next) => response.status(500).send(error.message)); // shown at a gate
app.listen(process.env.PORT ?? 8000, "127.0.0.1");
