// One contestant's rounds. The handler's commit times are PostgreSQL's own, read after the round.
import { randomBytes } from 'node:crypto'
import { percentile } from '../inbox/report.mjs'
import { offer, timeIfAlive } from '../live/round.mjs'
import { settle } from '../sizing/program.mjs'
import { audit, lanes } from './events.mjs'

/** @import { Server } from '../sizing/server.mjs' */
/** @import { Contestant, Rig } from './contestants.mjs' */
/** @import { Event } from './events.mjs' */
/**
 * @typedef {object} Figures
 * @property {number} rate Messages per second, from the producer's first commit to the handler's last.
 * @property {number} median Milliseconds from the producer's commit to the handler's.
 * @property {number} p99
 * @property {number} cpu Milliseconds per message: the sum of the next three.
 * @property {number} postgres
 * @property {number} handler
 * @property {number} dispatchers
 * @property {number} overtaken
 */
/** @typedef {Awaited<ReturnType<typeof enter>>} Entry */

const PRODUCERS = 8
const LIVE_EVENTS_PER_AGGREGATE = 4
/** What a body has beside its text. */
const OTHER_BYTES = 40
const LEDGER = 'CREATE TABLE ledger (position bigserial PRIMARY KEY, n integer, aggregate integer)'
const HANDLED = `SELECT n, aggregate, date_part('epoch', pg_xact_commit_timestamp(xmin)) * 1000 AS at
  FROM ledger ORDER BY at, position`
/** The idle contestants, and the connection that watches the round. */
const BYSTANDERS = `SELECT pid FROM pg_stat_activity
  WHERE datname <> current_database() OR pid = pg_backend_pid()`

const wallClock = () => performance.timeOrigin + performance.now()
const sum = (/** @type {number[]} */ values) => values.reduce((a, b) => a + b, 0)

/**
 * Starts a contestant in a database of its own. Its rounds can then alternate with those of others.
 * @param {Server} server
 * @param {Contestant} contestant
 * @param {Omit<Rig, 'url'>} rig
 * @param {number} bodyBytes
 */
export async function enter(server, contestant, rig, bodyBytes) {
  const url = await server.createDatabase()
  const admin = await server.connect(url)
  await admin.query(LEDGER)
  const producers = await Promise.all(Array.from({ length: PRODUCERS }, () => server.connect(url)))
  const running = await contestant({ url, ...rig })
  const { write, worker, dispatchers = [], unfinished, mayReorder } = running
  const rows = async (/** @type {string} */ sql) => (await admin.query(sql)).rows
  const count = async (/** @type {string} */ sql) => Number((await rows(`SELECT count(*) FROM (${sql}) t`))[0].count)
  const [{ tables }] = await rows(`SELECT string_agg(relid::regclass::text, ', ') AS tables FROM pg_stat_user_tables`)
  const isRejected = (/** @type {number} */ n) => rig.work === 'failing' && n % 100 === 0
  let next = 0
  /** @type {(aggregate: number) => Event} */
  const event = (aggregate) => ({ n: next++, aggregate, text: randomBytes((bodyBytes - OTHER_BYTES) / 2).toString('hex') })

  /** Returns a function that returns the CPU time since now, in milliseconds per message. */
  async function startMeter() {
    const bystanders = (await rows(BYSTANDERS)).map(({ pid }) => ({ pid, time: timeIfAlive(pid) }))
    const read = () => [
      server.cpu() - sum(bystanders.map(({ pid, time }) => Math.max(timeIfAlive(pid) - time, 0))),
      worker.cpu(),
      sum(dispatchers.map((program) => program.cpu())),
    ]
    const before = read()
    return (/** @type {number} */ messages) => {
      const spent = read().map((time, index) => (time - before[index]) / 1000 / messages)
      return { cpu: sum(spent), postgres: spent[0], handler: spent[1], dispatchers: spent[2] }
    }
  }

  /**
   * @param {(committing: (events: Event[]) => void) => Promise<unknown>} produce
   * @returns {Promise<Figures>}
   */
  async function measure(produce) {
    /** @type {Map<number, number>} When the commit of each event began. */
    const sent = new Map()
    running.beforeRound?.()
    const meter = await startMeter()
    await produce((events) => {
      const now = wallClock()
      for (const { n } of events) if (!isRejected(n)) sent.set(n, now)
    })
    await settle('events not handled', async () => sent.size - (await count('TABLE ledger')))
    if (unfinished) await settle('results not written', () => count(unfinished))
    const cpu = meter(sent.size)
    await running.afterRound?.(admin)
    const ledger = await rows(HANDLED)
    await admin.query('TRUNCATE ledger')
    const overtaken = audit(sent.keys(), ledger)
    if (overtaken && !mayReorder) throw new Error(`${overtaken} events were handled out of order`)
    const latencies = ledger.map(({ n, at }) => at - Number(sent.get(n)))
    const rate = (sent.size * 1000) / (ledger.at(-1).at - Math.min(...sent.values()))
    return { ...cpu, rate, median: percentile(latencies, 50), p99: percentile(latencies, 99), overtaken }
  }

  return {
    /**
     * One commit shows the whole backlog to the running workers. The aggregates take turns in it.
     * @param {number} aggregates
     * @param {number} each
     */
    async backlog(aggregates, each) {
      const first = next
      const events = Array.from({ length: aggregates * each }, (_, index) => event(first + (index % aggregates)))
      await admin.query(`VACUUM ${tables}`)
      const commit = await write(producers[0], events)
      await producers[0].query(`ANALYZE ${tables}`)
      return measure((committing) => (committing(events), commit()))
    },

    /**
     * One transaction per event, at random times. An aggregate's events are a second apart.
     * @param {number} rate
     * @param {number} seconds
     */
    async live(rate, seconds) {
      const first = next
      const inOrder = lanes(PRODUCERS)
      await admin.query(`VACUUM ANALYZE ${tables}`)
      return measure((committing) => {
        const send = () => {
          const index = next - first
          const generation = Math.floor(index / rate / LIVE_EVENTS_PER_AGGREGATE)
          const one = event(first + generation * rate + (index % rate))
          return inOrder(one, async (lane) => {
            const commit = await write(producers[lane], [one])
            committing([one])
            await commit()
          })
        }
        return offer(send, rate, seconds)
      })
    },
  }
}
