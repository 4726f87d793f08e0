// `make bench-sizing`: measures the cost of a message, and calculates what three rates need.
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { percentile } from './inbox/report.mjs'
import { idle, life } from './sizing/measure.mjs'
import { plan } from './sizing/plan.mjs'
import { failure } from './sizing/program.mjs'
import { Server, postgresBin } from './sizing/server.mjs'

/** @import { Figures } from './sizing/measure.mjs' */

/** A quick run only shows that the benchmark works. */
const SCALE = process.env.QUICK === '1' ? 0.1 : 1
const IS_WAL_ONLY = process.env.PARTS === 'wal'
const RATE = 500
/** With a checkpoint every five minutes, a day's messages are those of 288 checkpoints. */
const DAY = { count: 3000 * SCALE, history: 864_000 * SCALE, rate: RATE }
const WAL_SCENARIOS = {
  'random ids': DAY,
  'random ids, five messages each': { ...DAY, perAggregate: 5 },
}
const SCENARIOS = {
  steady: { count: 10_000 * SCALE, rate: RATE },
  backlog: { count: 30_000 * SCALE },
  ...WAL_SCENARIOS,
  'random ids, compressed WAL': { ...DAY, isCompressed: true },
  'ordered ids': { ...DAY, isOrdered: true },
}

/** @param {number} value */
const format = (value) => value.toLocaleString('en-US', { maximumSignificantDigits: 3 })

/**
 * Prints the median and range of each figure, and returns the medians.
 * @param {string} title
 * @param {Figures[]} rounds
 */
function summarize(title, rounds) {
  console.log(`\n${title}`)
  /** @type {Figures} */
  const medians = {}
  for (const key of Object.keys(rounds[0])) {
    const values = rounds.map((round) => round[key])
    medians[key] = percentile(values, 50)
    const range = `${format(Math.min(...values))} to ${format(Math.max(...values))}`
    if (values.some(Boolean)) console.log(`  ${key.padEnd(22)} ${format(medians[key])} (${range})`)
  }
  return medians
}

const [program = ''] = process.argv.slice(2)
if (!existsSync(program) || process.platform !== 'linux' || (process.env.PARTS && !IS_WAL_ONLY)) {
  console.error('Usage, on Linux: DATABASE_URL=URL [QUICK=1] [PARTS=wal] node sizing.mjs PATH/TO/outbox')
  process.exit(2)
}

for (const signal of ['SIGINT', 'SIGTERM']) {
  process.once(signal, () => failure.abort(new Error('interrupted')))
}
const server = new Server(await postgresBin())
try {
  await server.start()
  /** @type {import('./sizing/plan.mjs').Costs} */
  const costs = { outbox: {}, inbox: {} }
  for (const side of /** @type {const} */ (['outbox', 'inbox'])) {
    for (const [name, scenario] of Object.entries(IS_WAL_ONLY ? WAL_SCENARIOS : SCENARIOS)) {
      const rounds = await life(server, resolve(program), side, scenario)
      costs[side][name] = summarize(`Measured per message: ${side}, ${name}`, rounds)
    }
  }
  console.log('\nMeasured WAL per message, kB; pairs are outbox / inbox')
  for (const name of Object.keys(WAL_SCENARIOS)) {
    const pair = [costs.outbox, costs.inbox].map((side) => format(side[name]['WAL B'] / 1000))
    console.log(`| ${name} | ${pair.join(' / ')} |`)
  }
  if (!IS_WAL_ONLY) {
    const tenants = 50 * SCALE
    const rounds = await idle(server, resolve(program), tenants, 10 * SCALE)
    summarize(`Measured per idle outbox, of ${tenants} in one database`, rounds)
    for (const table of plan(costs)) {
      console.log('\nCalculated, not run; pairs are outbox / inbox')
      for (const row of table) console.log(`| ${row.join(' | ')} |`)
    }
  }
} finally {
  await server.stop()
}
