// A service with the TypeScript package, as a child process. Its argument is a Profile in JSON.
import { once } from 'node:events'
import { createServer } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { pgAdapter } from '../../../clients/typescript/dist/esm/adapters/pg.js'
import { expressHandler } from '../../../clients/typescript/dist/esm/express.js'
import { Inbox, defineEvent } from '../../../clients/typescript/dist/esm/index.js'

/**
 * @typedef {object} Profile
 * @property {number} pool
 * @property {number} workMs How long the function waits in its transaction.
 * @property {boolean} [batching]
 * @property {boolean} [isNested] The function also reads through the pool.
 * @property {boolean} [hasHangingAggregate]
 * @property {boolean} [hasSlowType] One message in 20 takes a second.
 * @property {boolean} [hasGateway] It responds with 429 to every 50th batch.
 */
/**
 * @typedef {object} Counts
 * @property {number} calls
 * @property {number} requests
 * @property {number} longestWait Milliseconds that one of the service's other requests took, since the last report.
 */

const OTHER_REQUEST_INTERVAL_MS = 200

/** @type {Profile} */
const profile = JSON.parse(process.argv[2])
const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, max: profile.pool, idleTimeoutMillis: 0 })
/** @type {Counts} */
const counts = { calls: 0, requests: 0, longestWait: 0 }
/** @type {pg.PoolClient[]} */
const withheld = []
/** @type {string | undefined} */
let hanging
let batches = 0

const validate = (/** @type {unknown} */ value) => ({ value: /** @type {{ n: number }} */ (value) })
const changed = defineEvent({
  type: 'OrderChanged',
  aggregateType: 'order',
  payload: { '~standard': { version: 1, vendor: 'bench', validate } },
})
const options = { secrets: process.env.WEBHOOK_SECRET, batching: profile.batching ?? true, onError() {} }
const inbox = new Inbox(pgAdapter(pool), options)
inbox.on(changed, async ({ aggregateId, payload: { n } }, tx) => {
  if (profile.hasHangingAggregate && (hanging ??= aggregateId) === aggregateId) await new Promise(() => {})
  counts.calls++
  await sleep(profile.hasSlowType && n % 20 === 0 ? 1000 : profile.workMs)
  if (profile.isNested) await pool.query('SELECT 1')
  await tx.query('INSERT INTO ledger VALUES ($1)', [n])
})

const handle = expressHandler(inbox)
const server = createServer({ keepAliveTimeout: 0 }, (request, response) => {
  counts.requests++
  const isBatch = request.headers['content-type']?.includes('json-seq')
  if (profile.hasGateway && isBatch && ++batches % 50 === 0) request.resume().on('end', () => response.writeHead(429).end())
  else handle(request, response)
})

async function otherRequests() {
  for (;;) {
    const start = performance.now()
    await pool.query('SELECT 1')
    counts.longestWait = Math.max(counts.longestWait, performance.now() - start)
    await sleep(OTHER_REQUEST_INTERVAL_MS)
  }
}

/** @param {number} count */
async function withhold(count) {
  while (withheld.length > count) withheld.pop()?.release()
  withheld.push(...(await Promise.all(Array.from({ length: count - withheld.length }, () => pool.connect()))))
}

process.on('disconnect', () => process.exit())
process.on('message', async (/** @type {{ withhold?: number }} */ command) => {
  if (command.withhold !== undefined) await withhold(command.withhold)
  process.send?.(counts)
  counts.longestWait = 0
})
// A service that has run for a while has opened its connections.
await withhold(profile.pool)
await withhold(0)
void otherRequests()
await once(server.listen(0, '127.0.0.1'), 'listening')
process.send?.(`http://127.0.0.1:${/** @type {import('node:net').AddressInfo} */ (server.address()).port}/`)
