import { serve } from "@hono/node-server";
import { app, inbox, outbox } from "./app.ts";

await Promise.all([outbox.checkSchema(), inbox.checkSchema()]);
serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(process.env.PORT ?? 8000) });
