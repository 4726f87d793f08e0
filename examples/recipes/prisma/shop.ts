import { createInterface } from "node:readline/promises";
import { fileURLToPath } from "node:url";
import { PrismaPg } from "@prisma/adapter-pg";
import { PrismaClient } from "./generated/client.js";

export const prisma = new PrismaClient({ adapter: new PrismaPg({ connectionString: process.env.DATABASE_URL }) });

/** The order and its message are committed together, or neither is. */
export function placeOrder(customer: string, cents: number) {
  return prisma.$transaction(
    async (tx) => {
      const order = await tx.order.create({ data: { customer, cents } });
      // last, because it locks the customer until the commit; before version 7, Prisma needs the casts
      await tx.$queryRaw`SELECT messages.outbox_enqueue(
        'customer'::text, ${customer}::text, 'OrderPlaced'::text, ${JSON.stringify(order)}::jsonb)`;
      return order;
    },
    { timeout: 30_000 }, // the default of 5 s is too short to wait for another order of the same customer
  );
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
  return prisma.$transaction(async (tx) => {
    const [{ result }] = await tx.$queryRaw<[{ result: string }]>`
      SELECT messages.outbox_deduplicate('billing', ${deduplicationId}::text, ${type}::text,
        ${customer}::text, ${id}::bigint, ${JSON.stringify(message)}::text) AS result`;
    if (result !== "new") return result;
    await tx.spent.upsert({ where: { customer }, create: { customer, cents }, update: { cents: { increment: cents } } });
    return result;
  });
}

/** Late messages that an operator has admitted. Apply them before each receive. */
export async function admitted(): Promise<Message[]> {
  const rows = await prisma.$queryRaw<{ message: string }[]>`SELECT message FROM messages.outbox_admitted('billing')`;
  return rows.map(({ message }) => JSON.parse(message));
}

// `shop.ts place` places three orders; `shop.ts consume` applies messages from its standard input, one in each line.
if (process.argv[1] === fileURLToPath(import.meta.url)) {
  if (process.argv[2] === "place") {
    for (const cents of [100, 200, 300]) await placeOrder("customer-7", cents);
  } else {
    for (const message of await admitted()) console.log(await applyOrder(message));
    for await (const line of createInterface(process.stdin)) {
      console.log(await applyOrder(JSON.parse(line)));
    }
  }
  await prisma.$disconnect();
}
