// The ways from a producer's transaction to a handler's.
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { PgBoss } from 'pg-boss'
import { md5 } from '../inbox/queue.mjs'
import { createQueue } from '../inbox/sqs.mjs'
import { Program, environment, failure } from '../sizing/program.mjs'
import { cpuTime } from '../sizing/server.mjs'

/** @import { Client } from 'pg' */
/** @import { Event } from './events.mjs' */
/**
 * @typedef {object} Rig
 * @property {string} url A database with only the ledger.
 * @property {string[]} command Starts the worker of a language.
 * @property {string} [work] What our Rust function does beside its INSERT.
 * @property {(cleanup: () => unknown) => void} defer
 */
/**
 * @typedef {object} Running
 * @property {(client: Client, events: Event[]) => Promise<() => Promise<unknown>>} write
 *   Writes the events, and returns the function that commits them.
 * @property {{ cpu(): number }} worker
 * @property {{ cpu(): number }[]} [dispatchers]
 * @property {string} [unfinished] Selects the messages whose results are not written yet.
 * @property {boolean} [mayReorder]
 * @property {() => unknown} [beforeRound]
 * @property {(admin: Client) => Promise<unknown>} [afterRound]
 */
/** @typedef {(rig: Rig) => Promise<Running>} Contestant */
/** @typedef {keyof typeof SCHEMAS} Way */

/** The command that starts each language's worker. */
export const WORKERS = {
  rust: [resolve(import.meta.dirname, '../../../target/peers/release/rust-worker')],
  typescript: [process.execPath, resolve(import.meta.dirname, 'worker.mjs')],
  go: [resolve(import.meta.dirname, '../../../target/peers/go-worker')],
}

/** The schemas that store a message on each of our ways. */
const SCHEMAS = { inbox: ['public', 'inbox'], 'stored-once': ['public'], sqs: ['orders', 'inbox'] }

/** A worker reports that it is ready before it runs. */
const RECEIVER_START_MS = 2000

const aggregateId = (/** @type {Event} */ event) => md5(String(event.aggregate))

/**
 * @param {Rig} rig
 * @param {string} name
 * @param {Record<string, string>} [variables]
 */
async function startWorker({ url, command: [path, ...args], work, defer }, name, variables) {
  const env = { DATABASE_URL: url, WORK: work, ...variables }
  const child = spawn(path, [...args, name], { env, stdio: ['pipe', 'pipe', 'inherit'] })
  for (const source of [child, child.stdin]) source.on('error', (error) => failure.abort(error))
  let isEnding = false
  child.on('close', (code, signal) => {
    if (!isEnding) failure.abort(new Error(`the worker of ${name} exited: ${code ?? signal}`))
  })
  defer(() => {
    isEnding = true
    // A suspended worker would not act on SIGTERM.
    return child.kill('SIGKILL') && once(child, 'close')
  })
  const [address] = await once(createInterface(child.stdout), 'line', { signal: failure.signal })
  return { address, child, cpu: () => cpuTime(Number(child.pid)).own }
}

/**
 * @param {(client: Client, events: Event[]) => Promise<unknown>} enqueue
 * @returns {Running['write']}
 */
const inTransaction = (enqueue) => async (client, events) => {
  await client.query('BEGIN')
  await enqueue(client, events)
  return () => client.query('COMMIT')
}

/** @type {Contestant} The handler's transaction alone: the events reach it through a pipe. */
export async function floor(rig) {
  const worker = await startWorker(rig, 'floor')
  return {
    worker,
    async write(_client, events) {
      const lines = events.map((event) => `${JSON.stringify(event)}\n`).join('')
      return async () => worker.child.stdin.write(lines)
    },
  }
}

/** @param {Way} way */
function ourProducer(way) {
  const enqueue = `SELECT ${SCHEMAS[way][0]}.outbox_enqueue('order', id, 'OrderChanged', payload)
    FROM unnest($1::text[], $2::jsonb[]) AS event (id, payload)`
  const unfinished = (/** @type {string} */ schema) =>
    `SELECT FROM ${schema}.outbox WHERE status IN ('pending', 'processing')`
  return {
    write: inTransaction((client, events) => client.query(enqueue, [events.map(aggregateId), events])),
    unfinished: SCHEMAS[way].map(unfinished).join(' UNION ALL '),
  }
}

/**
 * Starts one process on each side of a new queue. The consumer comes first, so that the sender's schedule finds it.
 * @param {Rig} rig
 * @param {string} name
 * @param {Record<string, string>} [variables]
 */
async function startAroundQueue(rig, name, variables) {
  const withQueue = { ...environment(rig.url), QUEUE_URL: createQueue().url, ...variables }
  const worker = await startWorker(rig, `${name}-consumer`, withQueue)
  await sleep(RECEIVER_START_MS)
  return { worker, dispatchers: [await startWorker(rig, `${name}-sender`, withQueue)] }
}

/**
 * The Rust worker migrates, dispatches and handles. Through SQS, a second one sends.
 * @param {Way} way
 * @param {string} [option] `batching` for `batching(true)`, or `sharing` for `share_transactions()`.
 * @returns {Contestant}
 */
export const ourService = (way, option = '') => async (rig) => {
  const variables = { OPTION: option }
  return {
    ...(way === 'sqs' ? await startAroundQueue(rig, way, variables) : { worker: await startWorker(rig, way, variables) }),
    ...ourProducer(way),
  }
}

/**
 * Plain claim loops, SQS, and receive loops with a table of seen ids.
 * @param {string} setting
 * @returns {Contestant}
 */
export const byHand = (setting) => async (rig) => {
  const { worker, dispatchers } = await startAroundQueue(rig, 'by-hand', { SETTING: setting })
  const insert = `INSERT INTO outbox (aggregate_id, event_type, payload)
    SELECT id, 'OrderChanged', payload FROM unnest($1::text[], $2::jsonb[]) AS event (id, payload)`
  return {
    worker,
    dispatchers,
    write: inTransaction((client, events) => client.query(insert, [events.map(aggregateId), events])),
    unfinished: `SELECT FROM outbox WHERE status IN ('pending', 'processing')`,
    beforeRound: () => dispatchers[0].child.kill('SIGCONT'),
    // Its claim loops keep polling, which would take CPU time from the others' rounds.
    afterRound: async () => dispatchers[0].child.kill('SIGSTOP'),
  }
}

/**
 * The program dispatches, and calls a worker with one of the packages.
 * @param {Way} way
 * @param {string} path
 * @returns {Contestant}
 */
export const ourPackage = (way, path) => async (rig) => {
  const folder = mkdtempSync(join(tmpdir(), 'outbox-handler-'))
  rig.defer(() => rmSync(folder, { recursive: true }))
  const secret = `whsec_${randomBytes(32).toString('base64')}`
  writeFileSync(join(folder, 'secret'), secret, { mode: 0o600 })
  const dispatchers = SCHEMAS[way].map((schema) => new Program(path, rig.url, schema))
  rig.defer(() => Promise.all(dispatchers.map((program) => program.stop())))
  const [outbox, inbox] = dispatchers
  if (inbox) {
    await outbox.run('migrate')
    await inbox.run('migrate', '--inbox', '--require-apply')
    outbox.start('run', '--queue-url=inbox:inbox')
  } else {
    await outbox.run('migrate', '--require-apply-for=order')
  }
  const worker = await startWorker(rig, 'ours', { WEBHOOK_SECRET: secret, SCHEMA: inbox ? 'inbox' : 'public' })
  const caller = inbox ?? outbox
  caller.start('run', `--webhook=${worker.address}`, `--webhook-secret-file=${join(folder, 'secret')}`)
  return { worker, dispatchers, ...ourProducer(way) }
}

/**
 * @param {string} setting
 * @returns {Contestant}
 */
export const pgBoss = (setting) => async (rig) => {
  const worker = await startWorker({ ...rig, command: WORKERS.typescript }, 'pg-boss', { SETTING: setting })
  const boss = await new PgBoss({ connectionString: rig.url, supervise: false, schedule: false }).start()
  rig.defer(() => boss.stop())
  const job = (/** @type {Event} */ event) => ({
    // The jobs of one transaction are ordered by their ids, which are random by default.
    id: `00000000-0000-4000-8000-${String(event.n).padStart(12, '0')}`,
    singletonKey: aggregateId(event),
    data: event,
  })
  return {
    worker,
    write: inTransaction((client, events) =>
      boss.insert('orders', events.map(job), { db: { executeSql: (sql, values) => client.query(sql, values) } }),
    ),
    unfinished: `SELECT FROM pgboss.job WHERE name = 'orders' AND state <> 'completed'`,
  }
}

/**
 * @param {string} setting
 * @returns {Contestant}
 */
export const river = (setting) => async (rig) => {
  const insert = `WITH jobs AS (
      INSERT INTO river_job (kind, max_attempts, args) SELECT 'OrderChanged', 25, unnest($1::jsonb[]))
    SELECT pg_notify('public.river_insert', '{"queue": "default"}')`
  return {
    worker: await startWorker(rig, 'river', { SETTING: setting }),
    write: inTransaction((client, events) => client.query(insert, [events])),
    unfinished: `SELECT FROM river_job WHERE state <> 'completed'`,
    mayReorder: new URLSearchParams(setting).get('workers') !== '1',
  }
}

/**
 * graphile_worker_rs runs the jobs of a named queue one at a time.
 * @param {string} setting
 * @returns {Contestant}
 */
export const graphile = (setting) => async (rig) => {
  const worker = await startWorker(rig, 'graphile', { SETTING: setting })
  const queues = Number(new URLSearchParams(setting).get('queues') ?? Infinity)
  const queueName = (/** @type {Event} */ event) => md5(String(event.aggregate % queues))
  // Jobs are ordered by `run_at`, which by default is the same for a whole transaction.
  const insert = `SELECT FROM graphile_worker.add_jobs(ARRAY(
    SELECT ('OrderChanged', payload, queue, now() + n * interval '1 microsecond', NULL, NULL, NULL, NULL)
      ::graphile_worker.job_spec
    FROM unnest($1::text[], $2::json[]) WITH ORDINALITY AS event (queue, payload, n)))`
  return {
    worker,
    write: inTransaction((client, events) => client.query(insert, [events.map(queueName), events])),
    unfinished: 'SELECT FROM graphile_worker._private_jobs',
    beforeRound: () => worker.child.kill('SIGCONT'),
    async afterRound(admin) {
      // As its cleanup task would: a fetch also locks the queues that are empty.
      if (queues === Infinity) await admin.query('DELETE FROM graphile_worker._private_job_queues')
      // Its fastest settings keep polling, which would take CPU time from the others' rounds.
      worker.child.kill('SIGSTOP')
    },
  }
}
