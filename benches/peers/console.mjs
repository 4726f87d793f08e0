// `make bench-console`: whether pages cost more on a large table, and open tabs slow dispatch.
import { createHash } from 'node:crypto'
import { setMaxListeners } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { finish, percentile, record } from './inbox/report.mjs'
import { Rig } from './inbox/rig.mjs'

/** @typedef {Awaited<ReturnType<Rig['outbox']>>} Outbox */
/** @typedef {Awaited<ReturnType<Rig['console']>>} Console */
/** @typedef {import('pg').Client} Database */

const MESSAGES = Number(process.env.MESSAGES || 10_000_000)
const SMALL = Math.min(100_000, Math.ceil(MESSAGES / 2))
const BLOCKED = Math.min(50_000, Math.ceil(MESSAGES / 20))
const BACKLOG = Math.min(30_000, Math.ceil(MESSAGES / 20))
const LIVE_MS = Math.max(1000, Math.min(10_000, MESSAGES / 100))
const LIVE_PER_SECOND = 100
const REQUESTS = 20
const TABS = 20
/** Whether each phase has open tabs. The order cancels out a steady drift. */
const PHASES = [false, true, true, false, false, true, true, false]
const STALL_MS = 60_000

const ERROR = 'the ledger is closed'
const CAUSE = createHash('sha256').update(ERROR).digest('hex').slice(0, 8)
const AGGREGATE = createHash('md5').update('1').digest('hex')
const TIMELINE = `/aggregate?outbox=default&id=${AGGREGATE}`
/** The pages that refresh themselves, with the seconds between requests. */
const REFRESHED = Object.entries({ '/': 5, '/causes': 5, [TIMELINE]: 5, '/actions': 2 })

const PAYLOAD = `jsonb_build_object('n', n, 'padding', repeat('x', 200))`
const WRITE = `
  INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
  SELECT 'order', md5('live-' || n % 5000), 'Live', ${PAYLOAD}
  FROM generate_series($1::int, $1::int + $2::int - 1) AS n`
const ROWS_READ = `
  SELECT (SELECT sum(seq_tup_read) FROM pg_stat_user_tables)
       + (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes) AS rows`
const OTHER_SESSIONS = `
  SELECT FROM pg_stat_activity
  WHERE datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()`

/**
 * Five done messages per aggregate, then blocked heads, dead or failing, with two messages behind each. To load quickly, the
 * table writes no WAL, and the indexes of done messages are built afterwards.
 * @param {Database} database
 * @param {number} count
 */
async function load(database, count) {
  const { rows: indexes } = await database.query(
    `SELECT indexname, indexdef FROM pg_indexes WHERE indexname LIKE 'outbox_done%'`,
  )
  const { rows: keys } = await database.query(
    `SELECT conrelid::regclass AS owner, conname FROM pg_constraint WHERE confrelid = 'outbox'::regclass`,
  )
  const statements = [
    `SET session_replication_role = replica; SET maintenance_work_mem = '512MB'`,
    ...keys.map(({ owner, conname }) => `ALTER TABLE ${owner} DROP CONSTRAINT ${conname}`),
    'ALTER TABLE outbox SET UNLOGGED',
    ...indexes.map(({ indexname }) => `DROP INDEX ${indexname}`),
    `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, created_at, done_at)
     SELECT 'order', md5((n % ${Math.ceil(count / 5)})::text), 'Old', '{}', 'done', at, at
     FROM (SELECT generate_series(1, ${count}) AS n) AS numbers,
          LATERAL (SELECT now() - interval '25 hours' + n * (interval '24 hours' / ${count})) AS sent (at)`,
    `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, died_at, last_error)
     SELECT 'order', md5(n::text), 'Paid', ${PAYLOAD}, 'dead', now(),
            CASE WHEN n % 5 = 0 THEN 'no account ' || n ELSE '${ERROR}' END
     FROM generate_series(1, ${BLOCKED}) AS n`,
    `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, parked)
     SELECT 'order', md5((n % ${BLOCKED} + 1)::text), 'Shipped', ${PAYLOAD}, true
     FROM generate_series(1, ${2 * BLOCKED}) AS n`,
    `UPDATE outbox SET status = 'pending', died_at = NULL, available_at = now() + interval '1 day'
     WHERE status = 'dead' AND id % 2 = 0`,
    `INSERT INTO outbox_failure (message_id, number, is_open, error, failed_at)
     SELECT id, number, number = 1 AND status = 'pending', last_error, now() - interval '1 hour'
     FROM outbox, generate_series(1, 2) AS number WHERE last_error IS NOT NULL`,
    `INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, before, after)
     SELECT 'bench', 'retry', 'message', id, aggregate_id, '{}', '{}'
     FROM outbox ORDER BY id LIMIT ${Math.ceil(count / 100)}`,
    `INSERT INTO outbox_hold (kind, name, reason, held_by)
     SELECT 'aggregate', md5(n::text), 'bench', 'bench' FROM generate_series(1, 100) AS n`,
    ...indexes.map(({ indexdef }) => indexdef),
    'RESET ALL',
    'VACUUM (FREEZE, ANALYZE)',
    'CHECKPOINT',
  ]
  for (const sql of statements) await database.query(sql)
}

/**
 * Rows and index entries read so far. A session reports its counts when it ends, at the latest.
 * @param {Database} database
 */
async function rowsRead(database) {
  while ((await database.query(OTHER_SESSIONS)).rowCount) await sleep(20)
  await sleep(100)
  await database.query('SELECT pg_stat_force_next_flush()')
  return Number((await database.query(ROWS_READ)).rows[0].rows)
}

/**
 * Milliseconds until the page has its data.
 * @param {Console} ui
 * @param {string} path
 */
async function timed(ui, path) {
  const start = performance.now()
  while (/Counting blocked|Still counting|Waiting for the database/.test(await ui.get(path))) await sleep(20)
  return performance.now() - start
}

/**
 * In MiB. Only Linux reports it.
 * @param {string} scenario
 * @param {Console} ui
 */
function recordMemory(scenario, { pid }) {
  const status = `/proc/${pid}/status`
  const peak = existsSync(status) && readFileSync(status, 'utf8').match(/VmHWM:\s+(\d+)/)
  if (peak) record(scenario, 'peak memory', Number(peak[1]) / 1024, 'MiB')
}

/**
 * Each page gets a new console, and no dispatcher runs, so all reads are that page's. Returns the
 * milliseconds of one count of all blocked.
 * @param {Rig} rig
 * @param {Database} database
 * @param {NodeJS.ProcessEnv} env
 * @param {string} scenario
 */
async function measurePages(rig, database, env, scenario) {
  const [{ id }] = (await database.query(`SELECT min(id) AS id FROM outbox WHERE status = 'dead'`)).rows
  const pages = {
    overview: '/',
    causes: '/causes',
    cause: `/causes?outbox=default&fingerprint=${CAUSE}`,
    aggregate: TIMELINE,
    message: `/message?outbox=default&id=${id}`,
    messages: '/messages',
    'messages by type': '/messages?event_type=Rare&since=20h&until=10h',
    search: `/search?q=${AGGREGATE}`,
    holds: '/holds',
    actions: '/actions',
    audit: '/audit',
  }
  let countMs = 0
  for (const [name, path] of Object.entries(pages)) {
    const before = await rowsRead(database)
    const ui = await rig.console(env)
    const first = await timed(ui, path)
    const times = []
    while (times.length < REQUESTS) times.push(await timed(ui, path))
    if (name === 'cause') {
      // Its first request waits for the count.
      record(scenario, 'count of all blocked', (countMs = first), 'ms')
      recordMemory(scenario, ui)
    }
    await ui.stop()
    record(scenario, `${name} first`, first, 'ms')
    record(scenario, `${name} median`, percentile(times, 50), 'ms')
    record(scenario, `${name} maximum`, Math.max(...times), 'ms')
    record(scenario, `${name} reads in ${REQUESTS + 1} requests`, (await rowsRead(database)) - before, 'rows')
  }
  return countMs
}

/**
 * Runs `work` beside tabs that refresh as console.js does. Returns how many requests they made.
 * @param {Console} ui
 * @param {number} tabs
 * @param {() => Promise<void>} work
 */
async function withTabs(ui, tabs, work) {
  const closed = new AbortController()
  setMaxListeners(TABS, closed.signal)
  const wait = (/** @type {number} */ ms) => sleep(ms, true, { signal: closed.signal }).catch(() => false)
  let requests = 0
  const tab = async (/** @type {number} */ index) => {
    const [path, seconds] = REFRESHED[index % REFRESHED.length]
    for (let ms = (seconds * 1000 * index) / tabs; await wait(ms); ms = seconds * 1000) {
      await ui.get(path)
      requests++
    }
  }
  await Promise.all([work().finally(() => closed.abort()), ...Array.from({ length: tabs }, (_, n) => tab(n))])
  return requests
}

/** Writes messages, and observes when the queue accepts them. */
class Traffic {
  /** @type {Map<number, number>} */
  #accepted = new Map()
  #written = 0

  /** @param {import('./inbox/queue.mjs').Entry} entry */
  accept({ MessageBody }) {
    const { n } = JSON.parse(MessageBody)
    if (!this.#accepted.has(n)) this.#accepted.set(n, performance.now())
  }

  /**
   * Milliseconds from commit to acceptance.
   * @param {Outbox} outbox
   */
  async latencies(outbox) {
    const [first, start] = [this.#written, performance.now()]
    const commits = []
    // An irregular schedule that catches up after a delay, so that slow periods get their samples.
    for (let due = start; due < start + LIVE_MS; due += (Math.random() * 2000) / LIVE_PER_SECOND) {
      await sleep(Math.max(0, due - performance.now()))
      commits.push(await this.#write(outbox, 1))
    }
    await this.#settle(outbox)
    return commits.map((commit, n) => Number(this.#accepted.get(first + n)) - commit)
  }

  /**
   * Milliseconds from a backlog's commit until all of it is accepted.
   * @param {Outbox} outbox
   */
  async drain(outbox) {
    const commit = await this.#write(outbox, BACKLOG)
    await this.#settle(outbox)
    return performance.now() - commit
  }

  /**
   * @param {Outbox} outbox
   * @param {number} count
   */
  async #write({ database, signal }, count) {
    signal.throwIfAborted()
    await database.query(WRITE, [this.#written, count])
    this.#written += count
    return performance.now()
  }

  /** @param {Outbox} outbox */
  async #settle({ signal }) {
    const deadline = performance.now() + STALL_MS
    while (this.#accepted.size < this.#written) {
      if (performance.now() > deadline) throw new Error(`stalled at ${this.#accepted.size} of ${this.#written}`)
      await sleep(10, undefined, { signal })
    }
  }
}

/**
 * @param {Console} ui
 * @param {Outbox} outbox
 * @param {Traffic} traffic
 * @param {number} countMs
 */
async function measureDispatch(ui, outbox, traffic, countMs) {
  const side = () => ({ latencies: /** @type {number[]} */ ([]), drainMs: 0, requests: 0 })
  const [closed, open] = [side(), side()]
  // Warm-up.
  await traffic.drain(outbox)
  for (const hasTabs of PHASES) {
    const sums = hasTabs ? open : closed
    // The dispatcher records its last batch, and a count that a tab has started ends.
    await sleep(500 + (hasTabs ? 0 : countMs))
    sums.requests += await withTabs(ui, hasTabs ? TABS : 0, async () => {
      sums.latencies.push(...(await traffic.latencies(outbox)))
      sums.drainMs += await traffic.drain(outbox)
    })
  }
  const scenario = `dispatch beside ${MESSAGES} messages`
  for (const [name, sums] of Object.entries({ 'no tab': closed, [`${TABS} tabs`]: open })) {
    record(scenario, `live p95 with ${name}`, percentile(sums.latencies, 95), 'ms')
    record(scenario, `rate with ${name}`, (BACKLOG * (PHASES.length / 2) * 1000) / sums.drainMs, 'messages/s')
  }
  record(scenario, 'pages served', open.requests, 'requests')
  recordMemory(scenario, ui)
  const delay = percentile(open.latencies, 95) / percentile(closed.latencies, 95)
  record(scenario, 'live p95 with tabs / without', delay, 'times', 1.5, 'maximum')
  record(scenario, 'rate with tabs / without', closed.drainMs / open.drainMs, 'times', 0.9)
}

/**
 * @param {Rig} rig
 * @param {number} count
 */
async function measure(rig, count) {
  const [scenario, traffic] = [`${count} messages, ${BLOCKED} blocked`, new Traffic()]
  let countMs = 0
  const outbox = await rig.outbox(
    (entry) => traffic.accept(entry),
    async (database, env) => {
      await load(database, count)
      countMs = await measurePages(rig, database, env, scenario)
    },
  )
  if (count === MESSAGES) await measureDispatch(await rig.console(outbox.env), outbox, traffic, countMs)
}

const [program = ''] = process.argv.slice(2)
const server = process.env.DATABASE_URL
if (!server || !Number.isInteger(MESSAGES) || MESSAGES < 1000 || !existsSync(program)) {
  console.error('Usage: DATABASE_URL=URL [MESSAGES=1000 or more] node console.mjs PATH/TO/outbox')
  process.exit(2)
}

const rig = new Rig(resolve(program), server)
for (const count of [SMALL, MESSAGES]) await measure(rig, count).finally(() => rig.clear())
process.exitCode = finish('console') ? 0 : 1
