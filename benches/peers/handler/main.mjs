// `make bench-handler`: the whole way from the producer's commit to the handler's, beside job
// queues, and beside an outbox and an SQS consumer that are written by hand.
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { finish, knownMiss, percentile, record } from '../inbox/report.mjs'
import { failure } from '../sizing/program.mjs'
import { Server, postgresBin } from '../sizing/server.mjs'
import { WORKERS, byHand, floor, graphile, ourPackage, ourService, pgBoss, river } from './contestants.mjs'
import { enter } from './round.mjs'

/** @import { Contestant, Way } from './contestants.mjs' */
/** @import { Entry, Figures } from './round.mjs' */
/** @typedef {Record<string, Figures>} Round By contestant. */
/** @typedef {keyof typeof METRICS} Metric */

const words = (text = '') => text.match(/[^\s,]+/g)

const QUICK = !['', '0'].includes(process.env.QUICK ?? '')
const ROUNDS = Number(process.env.ROUNDS || (QUICK ? 1 : 3))
/** Messages per second in live traffic. */
const RATE = Number(process.env.RATE || 200)
/** An older `outbox` to compare with. */
const BASELINE = process.env.BASELINE_PROGRAM
/** An older build of the Rust worker to compare with. */
const BASELINE_WORKER = process.env.BASELINE_WORKER
const BODY_BYTES = 400
const CHOSEN_BODY_BYTES = words(process.env.BODIES)?.map(Number)
/** The sizes of the bodies on the way through SQS. */
const SQS_BODY_BYTES = CHOSEN_BODY_BYTES ?? (QUICK ? [BODY_BYTES] : [BODY_BYTES, 10_000])

/**
 * A ratio fails only when it is worse than both its target and its recorded result with the margin.
 * @type {Record<string, { target?: number, recorded?: number }>}
 */
const LIMITS = {
  'sqs-hot, 400 bytes, sqs: rate / by-hand': { target: 2.5, recorded: 1.1 },
  'sqs-one, 400 bytes, sqs: rate / by-hand': { target: 8, recorded: 5.7 },
  'sqs-backlog, 400 bytes, sqs: rate / by-hand': { target: 0.55, recorded: 0.53 },
  'sqs-live, 400 bytes, sqs: median latency / by-hand': { target: 1.2, recorded: 1.46 },
  'sqs-live, 400 bytes, sqs: CPU of PostgreSQL / by-hand': { target: 2.9 },
  'backlog, rust, stored-once with sharing: rate / graphile': { target: 2, recorded: 1.5 },
  'hot, rust, stored-once with sharing: rate / stored-once': { target: 5 },
  'sqs-backlog, 400 bytes, sqs with sharing: rate / by-hand': { target: 1.3, recorded: 1.01 },
  'sqs-hot, 400 bytes, sqs with sharing: rate / by-hand': { target: 3, recorded: 1.98 },
  'contended, rust, stored-once with sharing: rate / stored-once': { target: 1 },
  'failing, rust, stored-once with sharing: rate / stored-once': { target: 1 },
  'sqs-live, 400 bytes, sqs with sharing: median latency / sqs': { target: 1.05 },
  'backlog, rust, stored-once: rate / pg-boss': { target: 1, recorded: 0.9 },
  'hot, rust, stored-once: rate / pg-boss': { target: 4 },
  'live, rust, stored-once: CPU in all / pg-boss': { target: 0.65 },
  'live, rust, stored-once: median latency / pg-boss': { target: 1.5 },
  'backlog, rust, inbox: rate / pg-boss': { target: 0.75, recorded: 0.72 },
  'hot, rust, inbox: rate / pg-boss': { target: 3.3 },
  'backlog, typescript, inbox: rate / pg-boss': { target: 0.7, recorded: 0.59 },
  'hot, typescript, inbox: rate / pg-boss': { target: 3.5, recorded: 3.2 },
  'live, typescript, inbox: CPU in all / pg-boss': { target: 0.8, recorded: 1.1 },
  'live, typescript, inbox: median latency / pg-boss': { target: 1.5, recorded: 3.7 },
  'live, typescript, inbox: p99 latency / pg-boss': { target: 2, recorded: 2.2 },
  'backlog, go, inbox: rate / River': { recorded: 1.08 },
  'hot, go, inbox: rate / River': { recorded: 1.8 },
  'live, go, inbox: CPU in all / River': { recorded: 1.16 },
  'live, go, inbox: median latency / River': { recorded: 4.6 },
  'live, go, inbox: p99 latency / River': { recorded: 3.6 },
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
 * @property {boolean} [isThroughSqs]
 * @property {string} [work] What the function does beside its INSERT. Only our Rust contenders run such a part.
 */
/** @type {Record<string, Part>} */
const PARTS = {
  'sqs-hot': {
    warmUp: (entry) => entry.backlog(20, 50),
    round: (entry) => entry.backlog(20, 250),
    compared: ['rate', 'cpu'],
    isThroughSqs: true,
  },
  'sqs-one': {
    warmUp: (entry) => entry.backlog(1, 100),
    round: (entry) => entry.backlog(1, 400),
    compared: ['rate', 'cpu'],
    isThroughSqs: true,
  },
  'sqs-backlog': {
    warmUp: (entry) => entry.backlog(1000, 2),
    round: (entry) => entry.backlog(5000, 2),
    compared: ['rate', 'cpu', 'postgres'],
    isThroughSqs: true,
  },
  'sqs-deep': {
    warmUp: (entry) => entry.backlog(1000, 2),
    round: (entry) => entry.backlog(600, 10),
    compared: ['rate', 'cpu'],
    isThroughSqs: true,
  },
  'sqs-live': {
    // The p99 latency needs about ten seconds to settle after a start.
    warmUp: (entry) => entry.backlog(500, 2).then(() => entry.live(100, QUICK ? 1 : 10)),
    round: (entry) => entry.live(100, QUICK ? 3 : 10),
    compared: ['median', 'p99', 'postgres'],
    isThroughSqs: true,
  },
  backlog: {
    warmUp: (entry) => entry.backlog(1000, 2),
    round: (entry) => entry.backlog(5000, 2),
    compared: ['rate', 'cpu'],
  },
  hot: {
    warmUp: (entry) => entry.backlog(1, 500),
    round: (entry) => entry.backlog(1, 3000),
    compared: ['rate', 'cpu'],
  },
  live: {
    warmUp: (entry) => entry.backlog(1000, 2).then(() => entry.live(RATE, 1)),
    round: (entry) => entry.live(RATE, QUICK ? 3 : 5),
    compared: ['cpu', 'median', 'p99'],
  },
  ...Object.fromEntries(['contended', 'enqueuing', 'failing'].map((work) => [work, wideBacklogWith(work)])),
}

/**
 * Each aggregate has one event, so that a rejected one blocks no other.
 * @param {string} work
 * @returns {Part}
 */
function wideBacklogWith(work) {
  return {
    warmUp: (entry) => entry.backlog(2000, 1),
    round: (entry) => entry.backlog(8000, 1),
    compared: ['rate', 'cpu'],
    work,
  }
}

const BY_HAND_SETTINGS = {
  'sqs-hot': 'claimers=1&poll=2&receivers=20',
  'sqs-one': 'claimers=1&poll=2&receivers=2',
  'sqs-backlog': 'claimers=4&poll=10&receivers=60',
  'sqs-deep': 'claimers=4&poll=10&receivers=60',
  'sqs-live': 'claimers=2&poll=2&receivers=20',
}

/**
 * @typedef {object} Peer
 * @property {(setting: string) => Contestant} contestant
 * @property {Record<string, string>} settings For each part.
 */
/** @type {Record<string, Peer>} */
const PEERS = {
  'by-hand': {
    contestant: byHand,
    settings: BY_HAND_SETTINGS,
  },
  // It books the messages of each response in one transaction.
  'batched-by-hand': {
    contestant: (setting) => byHand(`${setting}&together=1`),
    settings: BY_HAND_SETTINGS,
  },
  'pg-boss': {
    contestant: pgBoss,
    settings: { backlog: 'workers=4&batch=200', hot: 'workers=2&batch=50', live: 'workers=1&batch=200' },
  },
  graphile: {
    contestant: graphile,
    settings: {
      backlog: 'workers=20&batch=500&complete=20&refetch=20',
      // Without `batch`, a worker takes only one job for each poll or notification.
      hot: 'workers=1&poll=1',
      live: 'workers=10&batch=100&complete=20&refetch=5&queues=64',
    },
  },
  River: {
    contestant: river,
    // River has no order per key. One worker keeps the order of the hot aggregate.
    settings: { backlog: 'workers=200&cooldown=20', hot: 'workers=1&cooldown=1', live: 'workers=200&cooldown=1' },
  },
}

/** @type {Way[]} */
const WAYS_WITHOUT_QUEUE = ['inbox', 'stored-once']
/** @type {Way[]} */
const WAYS = ['sqs', ...WAYS_WITHOUT_QUEUE]
const CONTENDERS = [...WAYS, ...Object.keys(PEERS), 'batching', 'sharing', 'floor']

const ourDefaultService = (/** @type {Way} */ way) => ourService(way)

/**
 * @typedef {object} Language
 * @property {string[]} command
 * @property {(way: Way, program: string) => Contestant} ours
 * @property {Way[]} ways
 * @property {string[]} peers
 */
/** @type {Record<string, Language>} */
const LANGUAGES = {
  rust: { command: WORKERS.rust, ours: ourDefaultService, ways: WAYS_WITHOUT_QUEUE, peers: ['pg-boss', 'graphile', 'River'] },
  typescript: { command: WORKERS.typescript, ours: ourPackage, ways: WAYS_WITHOUT_QUEUE, peers: ['pg-boss'] },
  go: { command: WORKERS.go, ours: ourPackage, ways: ['inbox'], peers: ['River'] },
}
/** @type {Language} Only Rust runs the parts through SQS. */
const RUST_THROUGH_SQS = { command: WORKERS.rust, ours: ourDefaultService, ways: ['sqs'], peers: ['by-hand', 'batched-by-hand'] }

/**
 * The selected contestants of one part in one language, by name.
 * @param {string} part
 * @param {Language} language
 * @param {string[]} contenders
 * @param {string} program
 */
function select(part, { ours, ways, peers }, contenders, program) {
  const isSelected = (/** @type {string} */ name) => contenders.includes(name)
  const { isThroughSqs, work } = PARTS[part]
  /** @type {Record<string, Contestant>} */
  const selected = isSelected('floor') && !isThroughSqs && !work ? { floor } : {}
  if (work && ours !== ourDefaultService) return {}
  for (const peer of work ? [] : peers.filter(isSelected)) {
    const { contestant, settings } = PEERS[peer]
    for (const setting of words(process.env.PEER_SETTINGS) ?? [settings[part]]) {
      selected[`${peer} ${setting}`] = contestant(setting)
    }
  }
  for (const way of ways.filter(isSelected)) selected[way] = ours(way, resolve(program))
  const options = ours !== ourDefaultService ? [] : isThroughSqs || work ? ['sharing'] : ['batching', 'sharing']
  for (const option of options.filter(isSelected)) {
    for (const way of ways.filter(isSelected)) selected[`${way} with ${option}`] = ourService(way, option)
  }
  if (BASELINE && ours === ourPackage) selected.baseline = ours('inbox', resolve(BASELINE))
  if (BASELINE_WORKER && ours === ourDefaultService && !work) {
    const command = [resolve(BASELINE_WORKER)]
    for (const way of ways.filter(isSelected)) selected[`older ${way}`] = (rig) => ourService(way)({ ...rig, command })
  }
  return selected
}

/**
 * The runs of one part: one for each language or, through SQS, for each size of the bodies.
 * @param {string} part
 * @param {string[]} languages
 */
function runsOf(part, languages) {
  if (!PARTS[part].isThroughSqs) {
    const title = (/** @type {string} */ name, /** @type {number} */ bytes) =>
      bytes === BODY_BYTES ? `${part}, ${name}` : `${part}, ${name}, ${bytes} bytes`
    return languages.flatMap((name) =>
      (CHOSEN_BODY_BYTES ?? [BODY_BYTES]).map((bytes) => ({ part, title: title(name, bytes), language: LANGUAGES[name], bytes })),
    )
  }
  const sizes = languages.includes('rust') ? SQS_BODY_BYTES : []
  return sizes.map((bytes) => ({ part, title: `${part}, ${bytes} bytes`, language: RUST_THROUGH_SQS, bytes }))
}

/**
 * Every other round runs in reverse, to cancel drift.
 * @param {Part} part
 * @param {string[]} command
 * @param {Record<string, Contestant>} contestants
 * @param {number} bodyBytes
 */
async function interleave(part, command, contestants, bodyBytes) {
  const server = new Server(await postgresBin())
  /** @type {(() => unknown)[]} */
  const cleanups = [() => server.stop()]
  let current = 'PostgreSQL'
  try {
    await server.start({ track_commit_timestamp: 'on' })
    const entered = []
    for (const [name, contestant] of Object.entries(contestants)) {
      current = name
      const defer = (/** @type {() => unknown} */ cleanup) => cleanups.unshift(cleanup)
      const entry = await enter(server, contestant, { command, work: part.work, defer }, bodyBytes)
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
 */
function report(title, rounds, compared) {
  const median = (/** @type {(round: Round) => number} */ measure) => percentile(rounds.map(measure), 50)
  const names = Object.keys(rounds[0])
  for (const name of names) {
    for (const key of new Set(/** @type {const} */ ([...compared, 'postgres', 'handler', 'dispatchers']))) {
      const [metric, unit] = METRICS[key]
      const value = median((round) => round[name][key])
      if (value !== 0) record(`${title}, ${name}`, metric, value, unit)
    }
    const overtaken = rounds.reduce((sum, round) => sum + round[name].overtaken, 0)
    if (overtaken) record(`${title}, ${name}`, 'out of order, in all rounds', overtaken, 'messages')
  }
  const [decisive] = compared
  const cost = (/** @type {string} */ name) => median((round) => round[name][decisive]) * (decisive === 'rate' ? -1 : 1)
  const compare = (/** @type {string} */ subject, /** @type {string} */ other) => {
    // A peer's name is followed by its setting.
    const isOther = (/** @type {string} */ name) => (other in PEERS ? name.startsWith(`${other} `) : name === other)
    const [best] = names.filter(isOther).sort((a, b) => cost(a) - cost(b))
    if (!best || !names.includes(subject)) return
    for (const key of compared) {
      const metric = `${METRICS[key][0]} / ${other}`
      const ratio = median((round) => round[subject][key] / round[best][key])
      const { target, recorded } = LIMITS[`${title}, ${subject}: ${metric}`] ?? {}
      const bound = key === 'rate' ? 'minimum' : 'maximum'
      const row = record(`${title}, ${subject}`, metric, ratio, 'x', target ?? recorded, bound)
      if (recorded) knownMiss(row, recorded)
    }
  }
  for (const way of WAYS) {
    for (const other of [...Object.keys(PEERS), 'baseline', `older ${way}`, `${way} with batching`]) compare(way, other)
    for (const other of [...Object.keys(PEERS), way]) compare(`${way} with sharing`, other)
  }
}

/** @param {string} problem */
function refuse(problem) {
  console.error(`${problem}
Usage, on Linux: DATABASE_URL=URL [LANGUAGES=...] [CONTENDERS=...] [ROUNDS=3] run PATH/TO/outbox [PART]...`)
  process.exit(2)
}

/**
 * @param {string | undefined} text
 * @param {string[]} known
 */
function choose(text, known, defaults = known) {
  const names = words(text) ?? defaults
  for (const name of names) if (!known.includes(name)) refuse(`${name} is unknown; choose from ${known.join(', ')}.`)
  return names
}

const [program = '', ...chosen] = process.argv.slice(2)
const parts = choose(chosen.join(), Object.keys(PARTS))
const languages = choose(process.env.LANGUAGES, Object.keys(LANGUAGES))
const usual = CONTENDERS.filter((name) => !QUICK || name !== 'floor')
const contenders = choose(process.env.CONTENDERS, CONTENDERS, usual)
const runs = parts
  .flatMap((part) => runsOf(part, languages))
  .map((run) => ({ ...run, contestants: select(run.part, run.language, contenders, program) }))
  .filter(({ contestants }) => Object.keys(contestants).length)
const peers = contenders.filter((name) => runs.some(({ language }) => language.peers.includes(name)))
const needsProgram = runs.some(({ language }) => language.ours === ourPackage)
const isBodySize = (/** @type {number} */ bytes) => bytes >= 100 && bytes <= 20_000 && bytes % 2 === 0
if (process.platform !== 'linux') refuse('This benchmark needs Linux.')
if (![ROUNDS, RATE].every((n) => Number.isInteger(n) && n >= 1)) refuse('ROUNDS and RATE must be positive integers.')
if (!runs.length) refuse('None of these CONTENDERS runs in these LANGUAGES.')
if (!SQS_BODY_BYTES.every(isBodySize)) refuse('BODIES must be even numbers of bytes, from 100 to 20000.')
if (needsProgram && !existsSync(program)) refuse(`There is no program "${program}".`)
if (process.env.PEER_SETTINGS && peers.length !== 1) refuse('PEER_SETTINGS is for one peer; select it with CONTENDERS.')
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.once(signal, () => failure.abort(new Error('interrupted')))
}
for (const { part, title, language, contestants, bytes } of runs) {
  const rounds = await interleave(PARTS[part], language.command, contestants, bytes)
  report(title, rounds, PARTS[part].compared)
}
process.exitCode = finish('handler') ? 0 : 1
