// `make bench-capacity`: whether the default concurrency follows a handler's capacity.
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { finish, percentile, record } from '../inbox/report.mjs'
import { failure, settle } from '../sizing/program.mjs'
import { Server, postgresBin } from '../sizing/server.mjs'
import { providers } from './provider.mjs'
import { Inbox } from './rig.mjs'

/** @import { Service, Setup } from './rig.mjs' */
/** @import { Profile } from './service.mjs' */

const words = (text = '') => text.match(/[^\s,]+/g)

const POOLS = words(process.env.POOLS)?.map(Number) ?? [4, 10, 50]
const DISPATCHERS = words(process.env.DISPATCHERS)?.map(Number) ?? [1, 3]
const ROUNDS = Number(process.env.ROUNDS || 3)
/** A release up to 0.5.0, whose `--concurrency` is fixed. Otherwise it is only a maximum. */
const BASELINE = process.env.BASELINE_PROGRAM
/** A release whose defaults run beside ours. */
const PREVIOUS = process.env.PREVIOUS_PROGRAM && resolve(process.env.PREVIOUS_PROGRAM)

const MIN_RATIO = 0.9
const MAX_CALLS = 1.05
/** The packages' default timeout, at which the service's other requests would fail too. */
const MAX_WAIT_MS = 10_000

const [path = '', ...chosen] = process.argv.slice(2)
const program = resolve(path)

/**
 * The defaults first, then each fixed concurrency, which the dispatchers share, and last the previous release.
 * @param {number} dispatchers
 * @param {number[]} totals
 * @returns {Setup[]}
 */
function setups(dispatchers, totals) {
  const each = new Set(totals.map((total) => Math.ceil(total / dispatchers)))
  const fixed = [...each].map((concurrency) => ({ program: resolve(BASELINE ?? program), dispatchers, concurrency }))
  return [{ program, dispatchers }, ...fixed, ...(PREVIOUS ? [{ program: PREVIOUS, dispatchers }] : [])]
}

/**
 * @param {string} title
 * @param {{ rate: number, calls: number, longestWait: number }[][]} rounds By round, and then by setup.
 */
function report(title, rounds) {
  const rates = rounds[0].map((_, setup) => percentile(rounds.map((round) => round[setup].rate), 50))
  const best = rates.indexOf(Math.max(...rates.slice(1, PREVIOUS ? -1 : undefined)), 1)
  const ratio = percentile(rounds.map((round) => round[0].rate / round[best].rate), 50)
  record(title, 'rate', rates[0], 'messages/s')
  record(title, 'rate / best fixed concurrency', ratio, 'x', MIN_RATIO)
  if (PREVIOUS) record(title, 'rate / previous release', rates[0] / rates[rates.length - 1], 'x')
  record(title, 'calls per message', Math.max(...rounds.map(([own]) => own.calls)), 'x', MAX_CALLS, 'maximum')
  const wait = Math.max(...rounds.map(([own]) => own.longestWait))
  record(title, 'longest wait of another request', wait, 'ms', MAX_WAIT_MS, 'maximum')
}

/**
 * Busy handlers take turns, and every other round runs in reverse.
 * @param {Server} server
 * @param {number} workMs
 * @param {(pool: number) => number[]} totals
 */
async function inTurns(server, workMs, totals) {
  for (const pool of POOLS) {
    for (const dispatchers of DISPATCHERS) {
      const inbox = await Inbox.create(server, program)
      const order = [...setups(dispatchers, totals(pool)).entries()]
      const rounds = await inbox.serve({ pool, workMs }, async (service) => {
        const run = async (/** @type {Setup} */ setup) => {
          await inbox.fill(Math.min(16_000, (9000 * pool) / workMs))
          return service.deliver(setup, () => service.measure(3, 5))
        }
        // The first run warms up the service and its connections.
        await run(order[0][1])
        const all = []
        for (let round = 0; round < ROUNDS; round++) {
          const results = []
          for (const [place, setup] of order) results[place] = await run(setup)
          all.push(results)
          order.reverse()
        }
        return all
      })
      report(`${workMs} ms, pool of ${pool}, ${dispatchers} dispatchers`, rounds)
    }
  }
}

/**
 * For handlers that leave the cores idle, so that several can run at once.
 * @template T
 * @param {Server} server
 * @param {number} backlog
 * @param {Profile} profile
 * @param {Setup} setup
 * @param {(service: Service, inbox: Inbox) => Promise<T>} scenario
 */
async function alone(server, backlog, profile, setup, scenario) {
  const inbox = await Inbox.create(server, program)
  await inbox.fill(backlog)
  const result = await inbox.serve(profile, (service) => service.deliver(setup, () => scenario(service, inbox)))
  return { ...result, blamed: await inbox.blamed() }
}

/**
 * @param {Server} server
 * @param {string} title
 * @param {Profile} profile
 * @param {number} dispatchers
 * @param {number} maxRate
 */
async function sideBySide(server, title, profile, dispatchers, maxRate) {
  const run = (/** @type {Setup} */ setup) => alone(server, 100 * maxRate, profile, setup, (it) => it.measure(20, 40))
  report(title, [await Promise.all(setups(dispatchers, [1.5 * profile.pool]).map(run))])
}

/**
 * @param {Server} server
 * @param {number} dispatchers
 */
async function changingCapacity(server, dispatchers) {
  const title = `1000 ms, ${dispatchers} dispatchers`
  const result = await alone(server, 3000, { pool: 20, workMs: 1000 }, { program, dispatchers }, async (service) => {
    for (const [change, pool] of /** @type {const} */ ([['at first', 10], ['doubled', 20], ['halved', 10]])) {
      await service.command({ withhold: 20 - pool })
      const { rate } = await service.measure(40, 20)
      record(`${title}, pool ${change}`, 'rate in seconds 40 to 60 / capacity', rate / pool, 'x', MIN_RATIO)
    }
    return {}
  })
  record(`${title}, changing pool`, 'calls per message', result.calls, 'x', MAX_CALLS, 'maximum')
}

/** @param {Server} server */
async function nestedConnection(server) {
  const title = '20 ms and a second connection, pool of 4'
  const profile = { pool: 4, workMs: 20, isNested: true }
  const result = await alone(server, 300, profile, { program, dispatchers: 1 }, async (_, inbox) => {
    const start = performance.now()
    await settle('messages', async () => 300 - (await inbox.applied()))
    return { seconds: (performance.now() - start) / 1000 }
  })
  record(title, 'time for 300 messages', result.seconds, 's', 120, 'maximum')
  record(title, 'calls per message', result.calls, 'x', MAX_CALLS, 'maximum')
  record(title, 'spent an attempt', result.blamed, 'messages', 0, 'maximum')
}

/** @type {Record<string, (server: Server) => Promise<unknown>>} */
const PARTS = {
  '1ms': (server) => inTurns(server, 1, () => [6, 12]),
  '20ms': (server) => inTurns(server, 20, (pool) => [pool, 2 * pool]),
  async '1s'(server) {
    for (const dispatchers of DISPATCHERS) {
      const title = (/** @type {number} */ pool) => `1000 ms, pool of ${pool}, ${dispatchers} dispatchers`
      await Promise.all(POOLS.map((pool) => sideBySide(server, title(pool), { pool, workMs: 1000 }, dispatchers, pool)))
    }
  },
  change: (server) => Promise.all(DISPATCHERS.map((dispatchers) => changingCapacity(server, dispatchers))),
  provider: (server) => providers(server, program, PREVIOUS),
  nested: nestedConnection,
  async mixed(server) {
    await sideBySide(server, 'a hanging aggregate', { pool: 10, workMs: 100, hasHangingAggregate: true }, 1, 100)
    await sideBySide(server, 'a slow event type', { pool: 10, workMs: 20, hasSlowType: true }, 1, 150)
    await sideBySide(server, 'no batches', { pool: 4, workMs: 20, batching: false }, 1, 200)
  },
  async gateway(server) {
    const profile = { pool: 4, workMs: 1, hasGateway: true }
    const { perRequest } = await alone(server, 20_000, profile, { program, dispatchers: 1 }, (it) => it.measure(5, 5))
    record('429 to every 50th batch', 'messages per request', perRequest, 'x', 5)
  },
}

const parts = words(chosen.join()) ?? Object.keys(PARTS)
if (!existsSync(path) || process.platform !== 'linux' || !parts.every((part) => part in PARTS) || !(ROUNDS >= 1)) {
  console.error(`Usage, on Linux: DATABASE_URL=URL main.mjs PATH/TO/outbox [${Object.keys(PARTS).join('|')}]...`)
  process.exit(2)
}
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.once(signal, () => failure.abort(new Error('interrupted')))
}
for (const part of parts) {
  const server = new Server(await postgresBin())
  try {
    await server.start()
    await PARTS[part](server)
  } finally {
    await server.stop()
  }
}
process.exitCode = finish('capacity') ? 0 : 1
