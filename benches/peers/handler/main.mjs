// `make bench-handler`: the whole way from the producer's commit to the handler's, beside job queues.
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { finish, knownMiss, percentile, record } from '../inbox/report.mjs'
import { failure } from '../sizing/program.mjs'
import { Server, postgresBin } from '../sizing/server.mjs'
import { floor, ours, pgBoss, river } from './contestants.mjs'
import { enter } from './round.mjs'

/** @import { Contestant } from './contestants.mjs' */
/** @import { Entry, Figures } from './round.mjs' */
/** @typedef {Record<string, Figures>} Round By contestant. */
/** @typedef {keyof typeof METRICS} Metric */

const words = (text = '') => text.match(/[^\s,]+/g)

const QUICK = !['', '0'].includes(process.env.QUICK ?? '')
const ROUNDS = Number(process.env.ROUNDS || (QUICK ? 1 : 3))
/** An older `outbox` to compare with. */
const BASELINE = process.env.BASELINE_PROGRAM

/**
 * A ratio fails only when it is worse than both its target and its recorded result with the margin.
 * @type {Record<string, { target?: number, recorded?: number }>}
 */
const LIMITS = {
  'backlog, typescript, ours: rate / pg-boss': { target: 0.7, recorded: 0.59 },
  'hot, typescript, ours: rate / pg-boss': { target: 3.5, recorded: 3.2 },
  'live, typescript, ours: CPU in all / pg-boss': { target: 0.8, recorded: 1.1 },
  'live, typescript, ours: median latency / pg-boss': { target: 1.5, recorded: 3.7 },
  'live, typescript, ours: p99 latency / pg-boss': { target: 2, recorded: 2.2 },
  'backlog, go, ours: rate / River': { recorded: 1.08 },
  'hot, go, ours: rate / River': { recorded: 1.8 },
  'live, go, ours: CPU in all / River': { recorded: 1.16 },
  'live, go, ours: median latency / River': { recorded: 4.6 },
  'live, go, ours: p99 latency / River': { recorded: 3.6 },
}

const METRICS = {
  rate: ['rate', 'messages/s'],
  median: ['median latency', 'ms'],
  p99: ['p99 latency', 'ms'],
  cpu: ['CPU in all', 'ms'],
  postgres: ['CPU of PostgreSQL', 'ms'],
  handler: ["CPU of the handler's process", 'ms'],
  dispatchers: ['CPU of the dispatchers', 'ms'],
}

/**
 * @typedef {object} Part
 * @property {(entry: Entry) => Promise<unknown>} warmUp
 * @property {(entry: Entry) => Promise<Figures>} round
 * @property {Metric[]} compared The first one decides which setting of a peer is its best.
 */
/** @type {Record<string, Part>} */
const PARTS = {
  backlog: {
    warmUp: (entry) => entry.backlog(1000, 2),
    round: (entry) => entry.backlog(2000, 2),
    compared: ['rate', 'cpu'],
  },
  hot: {
    warmUp: (entry) => entry.backlog(1, 500),
    round: (entry) => entry.backlog(1, 1500),
    compared: ['rate', 'cpu'],
  },
  live: {
    warmUp: (entry) => entry.backlog(1000, 2).then(() => entry.live(200, 1)),
    round: (entry) => entry.live(200, QUICK ? 3 : 5),
    compared: ['cpu', 'median', 'p99'],
  },
}

/**
 * @typedef {object} Language
 * @property {string[]} command
 * @property {string} peerName
 * @property {(setting: string) => Contestant} peer
 * @property {Record<string, string>} settings The peer's setting for each part.
 */
/** @type {Record<string, Language>} */
const LANGUAGES = {
  typescript: {
    command: [process.execPath, resolve(import.meta.dirname, 'worker.mjs')],
    peerName: 'pg-boss',
    peer: pgBoss,
    settings: { backlog: 'workers=4&batch=200', hot: 'workers=2&batch=50', live: 'workers=1&batch=200' },
  },
  go: {
    command: [resolve(import.meta.dirname, '../../../target/peers/go-worker')],
    peerName: 'River',
    peer: river,
    // River has no order per key. One worker keeps the order of the hot aggregate.
    settings: { backlog: 'workers=200&cooldown=20', hot: 'workers=1&cooldown=1', live: 'workers=200&cooldown=1' },
  },
}

/**
 * Every other round runs in reverse, to cancel drift.
 * @param {Part} part
 * @param {string[]} command
 * @param {Record<string, Contestant>} contestants
 */
async function interleave(part, command, contestants) {
  const server = new Server(await postgresBin())
  /** @type {(() => unknown)[]} */
  const cleanups = [() => server.stop()]
  let current = 'PostgreSQL'
  try {
    await server.start({ track_commit_timestamp: 'on' })
    const entered = []
    for (const [name, contestant] of Object.entries(contestants)) {
      current = name
      const entry = await enter(server, contestant, { command, defer: (cleanup) => cleanups.unshift(cleanup) })
      await part.warmUp(entry)
      entered.push({ name, entry })
    }
    /** @type {Round[]} */
    const rounds = Array.from({ length: ROUNDS }, () => ({}))
    for (const results of rounds) {
      for (const { name, entry } of entered) {
        current = name
        results[name] = await part.round(entry)
      }
      entered.reverse()
    }
    return rounds
  } catch (cause) {
    throw new Error(`the benchmark stopped at ${current}`, { cause })
  } finally {
    for (const cleanup of cleanups) await cleanup()
  }
}

/**
 * @param {string} title
 * @param {Round[]} rounds
 * @param {Metric[]} compared
 * @param {string} peerName
 */
function report(title, rounds, compared, peerName) {
  const median = (/** @type {(round: Round) => number} */ measure) => percentile(rounds.map(measure), 50)
  const names = Object.keys(rounds[0])
  for (const name of names) {
    for (const key of /** @type {const} */ ([...compared, 'postgres', 'handler', 'dispatchers'])) {
      const [metric, unit] = METRICS[key]
      const value = median((round) => round[name][key])
      if (value !== 0) record(`${title}, ${name}`, metric, value, unit)
    }
    const overtaken = rounds.reduce((sum, round) => sum + round[name].overtaken, 0)
    if (overtaken) record(`${title}, ${name}`, 'out of order, in all rounds', overtaken, 'messages')
  }
  const [decisive] = compared
  const cost = (/** @type {string} */ name) => median((round) => round[name][decisive]) * (decisive === 'rate' ? -1 : 1)
  const [best] = names.filter((name) => name.startsWith(peerName)).sort((a, b) => cost(a) - cost(b))
  for (const [label, other] of Object.entries({ [peerName]: best, ...(BASELINE && { baseline: 'baseline' }) })) {
    for (const key of compared) {
      const metric = `${METRICS[key][0]} / ${label}`
      const ratio = median((round) => round.ours[key] / round[other][key])
      const { target, recorded } = LIMITS[`${title}, ours: ${metric}`] ?? {}
      const row = record(`${title}, ours`, metric, ratio, 'x', target ?? recorded, key === 'rate' ? 'minimum' : 'maximum')
      if (recorded) knownMiss(row, recorded)
    }
  }
}

const [program = '', ...chosen] = process.argv.slice(2)
const parts = words(chosen.join()) ?? Object.keys(PARTS)
const languages = words(process.env.LANGUAGES) ?? Object.keys(LANGUAGES)
const areKnown = parts.every((part) => part in PARTS) && languages.every((language) => language in LANGUAGES)
if (!existsSync(program) || process.platform !== 'linux' || !areKnown || !(ROUNDS >= 1)) {
  console.error(
    'Usage, on Linux: DATABASE_URL=URL [LANGUAGES=typescript,go] [ROUNDS=3] run PATH/TO/outbox [backlog|hot|live]...',
  )
  process.exit(2)
}
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.once(signal, () => failure.abort(new Error('interrupted')))
}
for (const part of parts) {
  for (const language of languages) {
    const { command, peerName, peer, settings } = LANGUAGES[language]
    const tried = words(process.env.PEER_SETTINGS) ?? [settings[part]]
    const rounds = await interleave(PARTS[part], command, {
      ...(!QUICK && { floor }),
      ...Object.fromEntries(tried.map((setting) => [`${peerName} ${setting}`, peer(setting)])),
      ours: ours(resolve(program)),
      ...(BASELINE && { baseline: ours(resolve(BASELINE)) }),
    })
    report(`${part}, ${language}`, rounds, PARTS[part].compared, peerName)
  }
}
process.exitCode = finish('handler') ? 0 : 1
