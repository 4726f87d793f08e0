// The handler's process in Node.js: `worker.mjs floor|ours|pg-boss`. It prints a line when it is ready,
// and exits when its input ends. An error ends the process and fails the benchmark.
import { once } from 'node:events'
import { createServer } from 'node:http'
import { createInterface } from 'node:readline'
import pg from 'pg'
import { PgBoss } from 'pg-boss'
import { pgAdapter } from '../../../clients/typescript/dist/esm/adapters/pg.js'
import { expressHandler } from '../../../clients/typescript/dist/esm/express.js'
import { Inbox, defineEvent } from '../../../clients/typescript/dist/esm/index.js'
import { setting } from '../setting.mjs'
import { lanes } from './events.mjs'

/** @import { Event } from './events.mjs' */

const CONNECTIONS = 10
const database = { connectionString: process.env.DATABASE_URL, max: CONNECTIONS, idleTimeoutMillis: 0 }
const pool = new pg.Pool(database)
const input = createInterface(process.stdin).on('close', () => process.exit())

/** @type {(event: Event, tx: pg.ClientBase) => Promise<void>} */
async function book({ n, aggregate }, tx) {
  await tx.query('INSERT INTO ledger (n, aggregate) VALUES ($1, $2)', [n, aggregate])
}

/** @param {(tx: pg.ClientBase) => Promise<void>} work */
async function transaction(work) {
  const client = await pool.connect()
  await client.query('BEGIN')
  await work(client)
  await client.query('COMMIT')
  client.release()
}

/** @type {Record<string, () => Promise<string | void>>} Each returns its URL, if it has one. */
const WORKERS = {
  async floor() {
    const inOrder = lanes(CONNECTIONS)
    input.on('line', (line) => {
      const event = JSON.parse(line)
      inOrder(event, () => transaction((tx) => book(event, tx)))
    })
  },

  async ours() {
    // pg-boss does not validate a payload either.
    const validate = (/** @type {unknown} */ value) => ({ value: /** @type {Event} */ (value) })
    const changed = defineEvent({
      type: 'OrderChanged',
      aggregateType: 'order',
      payload: { '~standard': { version: 1, vendor: 'bench', validate } },
    })
    const inbox = new Inbox(pgAdapter(pool), { secrets: process.env.WEBHOOK_SECRET, schema: process.env.SCHEMA })
    inbox.on(changed, (event, tx) => book(event.payload, tx))
    const server = createServer({ keepAliveTimeout: 0 }, expressHandler(inbox))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return `http://127.0.0.1:${/** @type {import('node:net').AddressInfo} */ (server.address()).port}/`
  },

  async 'pg-boss'() {
    const boss = await new PgBoss({ ...database, useListenNotify: true }).start()
    await boss.createQueue('orders', { policy: 'key_strict_fifo', notify: true })
    await pool.query('CREATE TABLE handled (job uuid PRIMARY KEY)')
    const handle = (/** @type {import('pg-boss').Job<unknown>} */ job) =>
      transaction(async (tx) => {
        const { rowCount } = await tx.query('INSERT INTO handled VALUES ($1) ON CONFLICT DO NOTHING', [job.id])
        if (rowCount) await book(/** @type {Event} */ (job.data), tx)
      })
    for (let started = 0; started < setting('workers'); started++) {
      const worker = await boss.work('orders', { batchSize: setting('batch') }, async (jobs) => {
        // There may be more. Without this, the worker waits for its next poll.
        boss.notifyWorker(worker)
        await Promise.all(jobs.map(handle))
      })
    }
  },
}

console.log((await WORKERS[process.argv[2]]()) ?? '')
