// The handler's transaction, which is the same for both contenders.
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'

const WORK_MS = 10

export const LEDGER = `CREATE TABLE ledger (
  position bigserial, id int, account text, applied_ms float8)`

/** Milliseconds on a monotonic clock that all processes share. */
export const now = () => Number(process.hrtime.bigint()) / 1e6

export class Ledger {
  #pool

  /** @param {number} concurrency The pool size, and so the limit of concurrent handlers. */
  constructor(concurrency) {
    const connectionString = process.env.DATABASE_URL
    this.#pool = new pg.Pool({ connectionString, max: concurrency, idleTimeoutMillis: 0 })
  }

  /**
   * @param {{ id: number, account: string }} entry
   * @param {string} text A query that records the message and returns `is_new`.
   * @param {unknown[]} values
   */
  async apply(entry, text, values) {
    const client = await this.#pool.connect()
    try {
      await client.query('BEGIN')
      const { rows } = await client.query({ name: 'record', text, values })
      if (rows[0].is_new) {
        await sleep(WORK_MS)
        await client.query({
          name: 'insert',
          text: 'INSERT INTO ledger (id, account, applied_ms) VALUES ($1, $2, $3)',
          values: [entry.id, entry.account, now()],
        })
      }
      await client.query('COMMIT')
      client.release()
    } catch (error) {
      client.release(true)
      throw error
    }
  }
}
