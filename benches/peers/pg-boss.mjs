// @ts-check
// pg-boss: a queue of the policy `key_strict_fifo`, which its documentation names for order per key. A fetch takes longer the
// more jobs wait, so batches are large: with 100, it sends a fifth as many of 30,000.
import { PgBoss } from 'pg-boss'
import { sendAll } from './queue.mjs'
import { setting } from './setting.mjs'

const QUEUE = 'orders'

/** @type {PgBoss} */
let boss

/** @type {import('./peer.js').Peer['setUp']} */
export async function setUp(url) {
  await open(url)
  await boss.createQueue(QUEUE, { policy: 'key_strict_fifo', notify: true })
}

/** @param {string} url */
export async function open(url) {
  boss = new PgBoss({ connectionString: url, useListenNotify: true })
  boss.on('error', console.error)
  await boss.start()
}

/** @type {import('./peer.js').Peer['add']} */
export async function add(client, messages) {
  const jobs = messages.map(({ aggregate, payload, isLater }) => ({
    data: payload,
    singletonKey: aggregate,
    startAfter: isLater ? 3600 : undefined,
  }))
  await boss.insert(QUEUE, jobs, { db: { executeSql: (sql, values) => client.query(sql, values) } })
}

/** @type {import('./peer.js').Peer['fail']} */
export async function fail(_client, aggregates) {
  // until no retry is left
  for (let jobs; (jobs = await boss.fetch(QUEUE, { batchSize: aggregates.length })).length > 0; ) {
    await boss.fail(QUEUE, jobs.map((job) => job.id))
  }
}

/** @type {NonNullable<import('./peer.js').Peer['run']>} */
export async function run(url) {
  await open(url)
  for (let started = 0; started < setting('workers'); started++) await work()
}

async function work() {
  const worker = await boss.work(QUEUE, { batchSize: setting('batch'), includeMetadata: true }, async (jobs) => {
    // there may be more: without this, the worker waits for its next poll, up to 30 s
    boss.notifyWorker(worker)
    await sendAll(jobs.map((job) => ({ id: job.id, aggregate: job.singletonKey ?? '', payload: job.data })))
  })
}

export const close = () => boss.stop()
