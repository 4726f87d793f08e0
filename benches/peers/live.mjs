// `make bench-live`: what an event costs PostgreSQL while producers and dispatcher run together.
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { finish, knownMiss, percentile, record } from './inbox/report.mjs'
import { alone, floor, inbox, outbox, pgBoss } from './live/contestants.mjs'
import { enter } from './live/round.mjs'
import { failure } from './sizing/program.mjs'
import { Server, postgresBin } from './sizing/server.mjs'

/** @import { Contestant } from './live/contestants.mjs' */
/** @import { Figures } from './live/round.mjs' */
/** @typedef {Record<string, Figures>} Round By contestant. */
/** @typedef {(round: Round) => number} Measure */

const QUICK = !['', '0'].includes(process.env.QUICK ?? '')
/** A quick run has fewer rates. With fewer rounds, the floor would be too noisy for the limits. */
const RATES = QUICK ? ['500'] : ['50', '500', 'saturated']
const ROUNDS = 9
const ROUND_SECONDS = 3
/** An older `outbox` to compare with. */
const BASELINE = process.env.BASELINE_PROGRAM
const PG_BOSS = ['workers=1&batch=1000', 'workers=2&batch=1000']

/**
 * Every other round runs in reverse, to cancel drift.
 * @param {Record<string, Contestant>} contestants
 * @param {number} rate
 */
async function interleave(contestants, rate) {
  const server = new Server(await postgresBin())
  const entered = []
  try {
    await server.start()
    for (const [name, contestant] of Object.entries(contestants)) {
      const entry = await enter(server, contestant, rate)
      entered.push({ name, ...entry })
      await entry.round(1)
    }
    /** @type {Round[]} */
    const rounds = Array.from({ length: ROUNDS }, () => ({}))
    for (const results of rounds) {
      for (const { name, round } of entered) results[name] = await round(ROUND_SECONDS)
      entered.reverse()
    }
    return rounds
  } finally {
    await Promise.all(entered.map(({ stop }) => stop()))
    await server.stop()
  }
}

/** @typedef {(round: Round, name: string) => number} Cost CPU time above the business transaction. */
/** @type {Record<string, Cost>} */
const COSTS = {
  "in the application's transaction": (round, name) => round[name].application - round.alone.application,
  'for dispatch': (round, name) => round[name].background - round.alone.background,
  'in all': (round, name) =>
    round[name].application + round[name].background - round.alone.application - round.alone.background,
}

/**
 * The recorded results, with their targets; at 500/s, the mean of two runs. The floor varies by a
 * fifth, so each fails only when it is worse than both its target and its result with the margin.
 * @type {Record<string, { recorded: number, target?: number }>}
 */
const LIMITS = {
  '50/s, outbox: CPU in all / floor': { recorded: 10.3 },
  '50/s, inbox: CPU in all / floor': { recorded: 19.5 },
  "500/s, outbox: CPU in the application's transaction / floor": { recorded: 2.6, target: 2.3 },
  '500/s, outbox: CPU for dispatch / floor': { recorded: 1.4, target: 1.3 },
  '500/s, outbox: CPU in all / floor': { recorded: 4, target: 3.6 },
  '500/s, inbox: CPU in all / floor': { recorded: 7.1 },
  'saturated, outbox: rate / floor': { recorded: 0.49, target: 0.5 },
  'saturated, outbox: rate / best pg-boss': { recorded: 1.97, target: 1.8 },
  'saturated, inbox: rate / floor': { recorded: 0.27 },
}

/**
 * @param {Round[]} rounds
 * @param {number} rate
 */
function report(rounds, rate) {
  const median = (/** @type {Measure} */ measure) => percentile(rounds.map(measure), 50)
  for (const name of Object.keys(rounds[0]).filter((name) => name !== 'alone')) {
    const scenario = `${rate === Infinity ? 'saturated' : `${rate}/s`}, ${name}`
    /** @type {(metric: string, measure: Measure, bound: 'minimum' | 'maximum') => void} */
    const compare = (metric, measure, bound) => {
      const { target, recorded } = LIMITS[`${scenario}: ${metric}`] ?? {}
      const row = record(scenario, metric, median(measure), 'x', target ?? recorded, bound)
      if (recorded) knownMiss(row, recorded)
    }
    if (rate === Infinity) {
      record(scenario, 'rate', median((round) => round[name].rate), 'events/s')
      const peer = Math.max(...PG_BOSS.map((setting) => median((round) => round[`pg-boss ${setting}`].rate)))
      if (name !== 'floor') compare('rate / floor', (round) => round[name].rate / round.floor.rate, 'minimum')
      if (name === 'outbox') compare('rate / best pg-boss', (round) => round[name].rate / peer, 'minimum')
      continue
    }
    // The floor is a small difference of two noisy figures, so ratios are of medians.
    const least = median((round) => COSTS['in all'](round, 'floor'))
    for (const [part, cost] of Object.entries(COSTS)) {
      record(scenario, `CPU ${part}`, median((round) => cost(round, name)), 'µs')
      if (name !== 'floor') compare(`CPU ${part} / floor`, (round) => cost(round, name) / least, 'maximum')
    }
    for (const key of name === 'floor' ? [] : /** @type {const} */ (['median', 'p99'])) {
      record(scenario, `latency, ${key}`, median((round) => round[name][key]), 'ms')
      if (name === 'outbox' && BASELINE) {
        const more = median((round) => round.outbox[key] - round['baseline outbox'][key])
        record(scenario, `latency, ${key}, above the baseline`, more, 'ms', 5, 'maximum')
      }
    }
  }
}

const [program = '', ...chosen] = process.argv.slice(2)
const rates = (chosen.length ? chosen : RATES).map((rate) =>
  rate === 'saturated' ? Infinity : Number(rate),
)
if (!existsSync(program) || process.platform !== 'linux' || !rates.every((rate) => rate > 0)) {
  console.error('Usage, on Linux: DATABASE_URL=URL [QUICK=1] node live.mjs PATH/TO/outbox [RATE|saturated]...')
  process.exit(2)
}
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.once(signal, () => failure.abort(new Error('interrupted')))
}
const contestants = {
  alone,
  floor,
  outbox: outbox(resolve(program)),
  inbox: inbox(resolve(program)),
  ...(BASELINE && { 'baseline outbox': outbox(resolve(BASELINE)), 'baseline inbox': inbox(resolve(BASELINE)) }),
  ...Object.fromEntries(PG_BOSS.map((setting) => [`pg-boss ${setting}`, pgBoss(setting)])),
}
for (const rate of rates) report(await interleave(contestants, rate), rate)
process.exitCode = finish('live') ? 0 : 1
