import { createInterface } from "node:readline/promises";
import { fileURLToPath } from "node:url";
import { database, Order, Spent } from "./database.js";

/** The order and its message are committed together, or neither is. */
export function placeOrder(customer: string, cents: number) {
  return database.transaction(async (manager) => {
    const order = await manager.save(manager.create(Order, { customer, cents }));
    // last, because it locks the customer until the commit
    await manager.query("SELECT messages.outbox_enqueue('customer', $1, 'OrderPlaced', $2::jsonb)", [customer, order]);
    return order;
  });
}

/** What ReceiveMessage returns for each message. */
interface Message {
  Attributes: { MessageGroupId: string; MessageDeduplicationId: string };
  MessageAttributes: Record<string, { StringValue: string }>;
  Body: string;
}

/** Returns new, duplicate, late or unknown. Delete the message from the queue in every case. */
export function applyOrder(message: Message): Promise<string> {
  const { MessageGroupId: customer, MessageDeduplicationId: deduplicationId } = message.Attributes;
  const type = message.MessageAttributes["aggregate-type"].StringValue;
  const id = message.MessageAttributes["outbox-id"].StringValue;
  const { cents } = JSON.parse(message.Body);
  return database.transaction(async (manager) => {
    const [{ result }] = await manager.query(
      "SELECT messages.outbox_deduplicate('billing', $1, $2, $3, $4, $5) AS result",
      [deduplicationId, type, customer, id, JSON.stringify(message)],
    );
    if (result !== "new") return result;
    const spent = (await manager.findOneBy(Spent, { customer })) ?? manager.create(Spent, { customer, cents: 0 });
    spent.cents += cents;
    await manager.save(spent);
    return result;
  });
}

/** Late messages that an operator has admitted. Apply them before each receive. */
export async function admitted(): Promise<Message[]> {
  const rows = await database.query<{ message: string }[]>("SELECT message FROM messages.outbox_admitted('billing')");
  return rows.map(({ message }) => JSON.parse(message));
}

// `shop.ts place` places three orders; `shop.ts consume` applies messages from its standard input, one in each line.
if (process.argv[1] === fileURLToPath(import.meta.url)) {
  await database.initialize();
  if (process.argv[2] === "place") {
    for (const cents of [100, 200, 300]) await placeOrder("customer-7", cents);
  } else {
    for (const message of await admitted()) console.log(await applyOrder(message));
    for await (const line of createInterface(process.stdin)) {
      console.log(await applyOrder(JSON.parse(line)));
    }
  }
  await database.destroy();
}
