import { PrismaPg } from "@prisma/adapter-pg";
import pg from "pg";
import { type Driver, POOL_SIZE, resetOnRelease } from "../conformance/driver.js";
import { prismaAdapter } from "../dist/esm/adapters/prisma.js";
import { type Prisma, PrismaClient } from "./generated/client.js";

export function newClient(connectionString: string, poolSize = POOL_SIZE) {
    const pool = resetOnRelease(new pg.Pool({ connectionString, max: poolSize }));
    return new PrismaClient({ adapter: new PrismaPg(pool, { disposeExternalPool: true }) });
}

export function connect(connectionString: string, poolSize = POOL_SIZE): Driver<Prisma.TransactionClient> {
    const prisma = newClient(connectionString, poolSize);
    return {
        adapter: prismaAdapter(prisma),
        outside: prisma,
        transaction: (body) => prisma.$transaction(body),
        execute: (tx, statement) => tx.$executeRawUnsafe(statement),
        book: (tx, data) => tx.ledger.create({ data }),
        close: () => prisma.$disconnect(),
    };
}
