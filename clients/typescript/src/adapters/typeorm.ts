/**
 * The adapter for TypeORM.
 *
 * @module ordered-outbox/typeorm
 */
import type { DataSource, EntityManager, QueryRunner } from "typeorm";
import type { Adapter } from "../adapter.js";

/** `tx` is the `EntityManager` of a transaction. */
export function typeormAdapter(dataSource: DataSource): Adapter<EntityManager> {
    if (dataSource?.options?.type !== "postgres") {
        throw new TypeError("typeormAdapter needs a DataSource of the type postgres, not an EntityManager");
    }
    return {
        query: (tx, text, parameters) => (tx ?? dataSource).query(text, parameters),
        async transaction(body) {
            // `dataSource.transaction` may have been patched to join a transaction around the request.
            const runner = dataSource.createQueryRunner();
            try {
                return await runner.manager.transaction(body);
            } finally {
                await runner.release();
            }
        },
        // TypeORM accepts statements until its ROLLBACK has returned. Those would run in autocommit mode.
        guard(tx, guard) {
            const runner = tx.queryRunner as QueryRunner;
            const guarded: QueryRunner = Object.create(runner);
            guarded.query = async (...args: unknown[]) => {
                guard.assertOpen();
                return Reflect.apply(runner.query, runner, args);
            };
            return dataSource.createEntityManager(guarded);
        },
    };
}
