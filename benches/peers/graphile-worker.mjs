// @ts-check
// graphile-worker: jobs of one named queue run one after the other. Its documentation warns of a queue name for each
// aggregate, so aggregates share a fixed number of queues. Batching is on, as it recommends for many jobs.
import { createHash } from 'node:crypto'
import { Logger, run as start, runMigrations } from 'graphile-worker'
import { send } from './queue.mjs'
import { setting } from './setting.mjs'

const TASK = 'send'
const QUEUES = 100
const CONCURRENT_JOBS = setting('workers')

/** @type {import('./peer.js').Peer['setUp']} */
export async function setUp(url) {
  await runMigrations({ connectionString: url })
}

/** @param {string} aggregate */
function queueOf(aggregate) {
  return `orders-${createHash('md5').update(aggregate).digest().readUInt32BE() % QUEUES}`
}

/** @type {import('./peer.js').Peer['add']} */
export async function add(client, messages) {
  const jobs = messages.map(({ aggregate, payload, isLater }) => ({
    payload: { aggregate, payload },
    queue: queueOf(aggregate),
    isLater,
  }))
  await client.query(
    `SELECT count(*) FROM graphile_worker.add_jobs(ARRAY(
       SELECT ROW($1, payload, queue, now() + CASE WHEN "isLater" THEN interval '1 hour' ELSE '0' END,
                  NULL, NULL, NULL, NULL)::graphile_worker.job_spec
       FROM json_to_recordset($2) AS job (payload json, queue text, "isLater" boolean)))`,
    [TASK, JSON.stringify(jobs)],
  )
}

/** @type {import('./peer.js').Peer['fail']} */
export async function fail(client) {
  await client.query(`SELECT graphile_worker.permanently_fail_jobs(ARRAY(SELECT id FROM graphile_worker.jobs), 'refused')`)
}

/** @type {NonNullable<import('./peer.js').Peer['run']>} */
export async function run(url) {
  await start({
    noHandleSignals: true,
    // by default it writes a line for each job
    logger: new Logger(() => (level, text) => {
      if (level === 'error' || level === 'warning') console.error(text)
    }),
    preset: {
      worker: {
        connectionString: url,
        concurrentJobs: CONCURRENT_JOBS,
        maxPoolSize: 26,
        // a fetch takes one job of each queue; if these are few, it waits this long before the next, 2 s by default
        localQueue: { size: CONCURRENT_JOBS + 1 },
        pollInterval: 20,
        completeJobBatchDelay: 0,
        failJobBatchDelay: 0,
      },
    },
    taskList: {
      [TASK]: async (message, { job }) => {
        const { aggregate, payload } = /** @type {{ aggregate: string, payload: object }} */ (message)
        await send([{ id: job.id, aggregate, payload }])
      },
    },
  })
}
