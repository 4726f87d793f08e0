// Finds what a handler writes outside its transaction, without knowing any library.
import { type Adapter, Session } from "../adapter.js";
import { databaseError } from "../database-error.js";
import { OutboxError } from "../errors.js";
import { TABLE_STATES_SQL } from "../sql.generated.js";
import { rollingBack } from "./savepoints.js";

type States = ReadonlyMap<string, string>;

const READ_TIMEOUT_MS = 60_000;
/** Another session has locked or dropped a table. */
const DISTURBED = /^(55P03|40P01|42P01|3F000)$/;
const ISOLATE = "Give each test its own database";

/**
 * Throws if a table changes during `deliverAndRollBack`. It only warns if that may be another test's
 * work, which is certain once `hasCompany` returns true. `tx` is the test's transaction, if it has one.
 */
export async function checkRollback<Tx>(
    adapter: Adapter<Tx>,
    tx: Tx | undefined,
    deliverAndRollBack: () => Promise<void>,
    hasCompany: () => boolean,
): Promise<void> {
    if (tx !== undefined && (await hasFixedSnapshot(new Session(adapter, tx)))) {
        return warn("the test's transaction does not see other sessions' commits. Use READ COMMITTED");
    }
    const before = await readStates(adapter, 0);
    if (!before) return warn(`another session has locked or dropped a table. ${ISOLATE}`);
    await deliverAndRollBack();
    const after = await readStates(adapter, 0);
    if (!after) return warn(`another session has locked or dropped a table. ${ISOLATE}`);
    const tables = changed(before, after).join(", ");
    if (!tables) return;

    const later = hasCompany() ? undefined : await readStates(adapter, 1);
    if (!later || changed(after, later).length > 0) {
        return warn(`${tables} changed, but other tests write to this database too. ${ISOLATE}`);
    }
    throw new OutboxError(
        `the handler wrote to ${tables} outside its transaction, so a retry would write again: use tx. ` +
            "If that is intended, or another test wrote there, pass { rollbackCheck: false } to deliver",
    );
}

async function hasFixedSnapshot<Tx>(session: Session<Tx>): Promise<boolean> {
    const [level] = await session.row<[string]>("SELECT current_setting('transaction_isolation') AS level");
    return !level.startsWith("read ");
}

function changed(before: States, after: States): string[] {
    return [...after].filter(([name, state]) => before.get(name) !== state).map(([name]) => name);
}

/** The rollback releases the locks on the tables, also inside the test's transaction. */
async function readStates<Tx>(adapter: Adapter<Tx>, delaySeconds: number): Promise<States | undefined> {
    try {
        return await rollingBack(adapter).transaction(async (tx) => {
            const session = new Session(adapter, tx);
            // PostgreSQL waits, because a test's fake timers would never fire.
            await session.row(`SELECT set_config('lock_timeout', '1s', true) AS wait FROM pg_sleep(${delaySeconds})`);
            const [query] = await session.row<[string]>(TABLE_STATES_SQL);
            return new Map(await session.rows<[string, string]>(query));
        }, READ_TIMEOUT_MS);
    } catch (error) {
        if (DISTURBED.test(databaseError(error)?.sqlstate ?? "")) return undefined;
        throw error;
    }
}

function warn(reason: string): void {
    console.warn(`ordered-outbox: the rollback check has no result: ${reason}`);
}
