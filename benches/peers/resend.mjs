// `make bench-resend`: how much a resend delays live messages of other aggregates.
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { finish, percentile, record } from './inbox/report.mjs'
import { Rig } from './inbox/rig.mjs'

/** @typedef {Awaited<ReturnType<Rig['outbox']>>} Outbox */

const MESSAGES = Number(process.env.MESSAGES || 100_000)
const RATE = process.env.RATE ? [`--rate=${process.env.RATE}`] : []
const AGGREGATES = Math.ceil(MESSAGES / 5)
const LIVE_PER_SECOND = 100
const BASELINE_MS = Math.max(1000, Math.min(20_000, MESSAGES))
const STALL_MS = 60_000

const PAYLOAD = `jsonb_build_object('n', n, 'padding', repeat('x', 200))`
const HISTORY = `
  INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, created_at, done_at)
  SELECT 'order', md5((n % ${AGGREGATES})::text), 'Old', ${PAYLOAD}, 'done', at, at
  FROM generate_series(0, ${MESSAGES - 1}) AS n, (SELECT now() - interval '1 day') AS sent (at)`
const LIVE = `
  SELECT outbox_enqueue('order', md5('live-' || n % 1000), 'Live', ${PAYLOAD})
  FROM (SELECT $1::int) AS message (n)`

/** What the queue has accepted. */
class Arrivals {
  /** @type {Map<number, number>} The time of each live message. */
  live = new Map()
  /** @type {number[]} In order of arrival. */
  resent = []

  /** @param {import('./inbox/queue.mjs').Entry} entry */
  add({ MessageBody, MessageAttributes }) {
    const { n } = JSON.parse(MessageBody)
    if (MessageAttributes['event-type'].StringValue === 'Old') this.resent.push(n)
    else if (!this.live.has(n)) this.live.set(n, performance.now())
  }

  verifyOrder() {
    const next = Array.from({ length: AGGREGATES }, (_, n) => n)
    for (const n of this.resent) {
      if (n !== next[n % AGGREGATES]) throw new Error(`message ${n} came twice or out of order`)
      next[n % AGGREGATES] += AGGREGATES
    }
  }
}

/**
 * Waits until the queue has accepted this many messages.
 * @param {() => number} count
 * @param {number} expected
 * @param {AbortSignal} signal
 */
async function settle(count, expected, signal) {
  let progress = { count: count(), at: performance.now() }
  while (count() < expected) {
    await sleep(20, undefined, { signal })
    if (count() > progress.count) progress = { count: count(), at: performance.now() }
    if (performance.now() - progress.at > STALL_MS) {
      throw new Error(`stalled at ${count()} of ${expected} messages`)
    }
  }
}

/**
 * Writes live messages until `work` ends. Returns their milliseconds from commit to acceptance.
 * @param {Outbox} outbox
 * @param {Arrivals} arrivals
 * @param {Promise<unknown>} work
 */
async function latencies({ database, signal }, arrivals, work) {
  let isOver = false
  Promise.allSettled([work]).then(() => (isOver = true))
  const first = arrivals.live.size
  /** @type {number[]} */
  const commits = []
  // An irregular schedule that catches up after a delay, so that slow periods get their samples.
  for (let due = performance.now(); !isOver; due += (Math.random() * 2000) / LIVE_PER_SECOND) {
    await sleep(Math.max(0, due - performance.now()), undefined, { signal })
    await database.query(LIVE, [first + commits.length])
    commits.push(performance.now())
  }
  await work
  await settle(() => arrivals.live.size, first + commits.length, signal)
  return commits.map((commit, n) => Number(arrivals.live.get(first + n)) - commit)
}

/**
 * @param {Rig} rig
 * @param {string} purpose
 */
async function measure(rig, purpose) {
  const arrivals = new Arrivals()
  const outbox = await rig.outbox((entry) => arrivals.add(entry))
  for (const sql of [HISTORY, 'VACUUM ANALYZE', 'CHECKPOINT']) await outbox.database.query(sql)
  const scenario = `resend ${purpose}`
  const resend = async () => {
    const args = ['resend', purpose, '--event-type=Old', '--reason=bench', '--by=bench', '--yes']
    if (purpose === 'missing') args.push(`--queue-url=${outbox.url}`)
    const start = performance.now()
    await outbox.run([...args, ...RATE])
    await settle(() => arrivals.resent.length, MESSAGES, outbox.signal)
    record(scenario, 'rate', (MESSAGES * 1000) / (performance.now() - start), 'messages/s')
  }

  // Warm-up.
  await latencies(outbox, arrivals, sleep(2000))
  const before = await latencies(outbox, arrivals, sleep(BASELINE_MS))
  const during = await latencies(outbox, arrivals, resend())
  arrivals.verifyOrder()
  for (const [phase, values] of Object.entries({ before, during })) {
    for (const percent of [50, 95, 99]) {
      record(scenario, `live p${percent} ${phase}`, percentile(values, percent), 'ms')
    }
  }
  const ratio = percentile(during, 95) / percentile(before, 95)
  record(scenario, `live p95 during ${scenario} / before`, ratio, 'times', 1.5, 'maximum')
}

const PURPOSES = ['missing', 'again']
const [program = '', ...selected] = process.argv.slice(2)
const server = process.env.DATABASE_URL
const isValid = Number.isInteger(MESSAGES) && MESSAGES > 0 && existsSync(program)
if (!server || !isValid || selected.some((purpose) => !PURPOSES.includes(purpose))) {
  console.error('Usage: DATABASE_URL=URL [MESSAGES=N] node resend.mjs PATH/TO/outbox [missing|again]')
  process.exit(2)
}

const rig = new Rig(resolve(program), server)
for (const purpose of selected.length ? selected : PURPOSES) {
  await measure(rig, purpose).finally(() => rig.clear())
}
process.exitCode = finish('resend') ? 0 : 1
