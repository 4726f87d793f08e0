// Webhooks that call a provider. Most have room for every request, and must not be throttled.
import { once } from 'node:events'
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { percentile, record } from '../inbox/report.mjs'
import { Program, failure } from '../sizing/program.mjs'

/** @import { Server } from '../sizing/server.mjs' */
/**
 * @typedef {object} Event
 * @property {number} at When it is enqueued. All times are in seconds.
 * @property {number} work How long its request takes.
 */
/**
 * @typedef {object} Case
 * @property {string} title
 * @property {Event[]} events
 * @property {number} seconds When the run ends. An event that is unfinished has waited until then.
 * @property {(request: number, running: number) => boolean} [refuses] Whether the response is a 503.
 * @property {(waits: number[], applied: number) => number} figure A wait ends with the response.
 * @property {[metric: string, unit: string, target: number, bound: 'minimum' | 'maximum']} goal
 * @property {'defaults' | 'minimum'} [onlyFor] The only setup that the target is for.
 */

const HANGS = 3600
const ENQUEUE = `SELECT outbox_enqueue('order', n::text, 'OrderChanged', '{}') FROM unnest($1::integer[]) AS n`
const BLAMED = `SELECT FROM outbox
  WHERE attempts > (status IN ('done', 'processing'))::integer AND aggregate_id::integer = ANY ($1)`

/**
 * @param {number} count
 * @param {(n: number) => Event} event
 */
const events = (count, event) => Array.from({ length: count }, (_, n) => event(n))

/** @type {Case[]} */
const CASES = [
  {
    title: '24 events of 20 ms, then 300 of 3 s',
    events: [...events(24, (n) => ({ at: n / 10, work: 0.02 })), ...events(300, () => ({ at: 3, work: 3 }))],
    seconds: 120,
    figure: (waits) => Math.max(...waits),
    goal: ['time for all', 's', 75, 'maximum'],
  },
  {
    title: 'the same events in one backlog',
    events: events(324, (n) => ({ at: 0, work: n < 24 ? 0.02 : 3 })),
    seconds: 120,
    figure: (waits) => Math.max(...waits),
    goal: ['time for all', 's', 75, 'maximum'],
  },
  {
    title: 'at 4 events/s, the provider slows from 0.3 to 4 s',
    events: events(400, (n) => ({ at: n / 4, work: n < 80 ? 0.3 : 4 })),
    seconds: 140,
    figure: (waits) => Math.max(...waits),
    goal: ['longest wait', 's', 35, 'maximum'],
  },
  {
    title: '503 to every eighth request',
    events: events(740, (n) => ({ at: Math.max(0, n - 100) / 8, work: 2 })),
    seconds: 85,
    refuses: (request) => request % 8 === 0,
    figure: (_, applied) => applied,
    goal: ['applied of 740', 'messages', 700, 'minimum'],
  },
  {
    title: 'half of 3 events/s hang',
    events: events(180, (n) => ({ at: n / 3, work: n % 2 ? HANGS : 0.3 })),
    seconds: 100,
    figure: (waits) => percentile(waits, 95),
    goal: ['p95 wait of the others', 's', 5, 'maximum'],
    onlyFor: 'minimum',
  },
  {
    title: 'a server with 8 workers sheds load with 503',
    events: events(800, () => ({ at: 0, work: 1 })),
    seconds: 85,
    refuses: (_, running) => running >= 8,
    figure: (_, applied) => applied / (8 * 85),
    goal: ['rate / capacity', 'x', 0.85, 'minimum'],
    onlyFor: 'defaults',
  },
]

/**
 * @param {Server} server
 * @param {string} path The program.
 * @param {string[]} options
 * @param {Case} scenario
 */
async function run(server, path, options, { events, seconds, refuses, figure }) {
  const url = await server.createDatabase()
  const client = await server.connect(url)
  const program = new Program(path, url, 'public')
  await program.run('migrate')
  // The dispatchers of all cases have started by then.
  const start = performance.now() + 10_000
  const now = () => (performance.now() - start) / 1000
  const until = (/** @type {number} */ time) => sleep(Math.max(0, time - now()) * 1000, undefined, { signal: failure.signal })
  /** @type {Map<number, number>} */
  const appliedAt = new Map()
  let requests = 0
  let running = 0
  const handler = createServer({ keepAliveTimeout: 0 }, async (request, response) => {
    const n = Number(/** @type {{ subject: string }} */ (await json(request)).subject)
    if (refuses?.(++requests, running)) return void response.writeHead(503).end()
    running++
    await sleep(events[n].work * 1000, undefined, { ref: false })
    running--
    if (!appliedAt.has(n)) appliedAt.set(n, now())
    response.writeHead(204).end()
  })
  await once(handler.listen(0, '127.0.0.1'), 'listening')
  const { port } = /** @type {import('node:net').AddressInfo} */ (handler.address())
  program.start('run', `--webhook=http://127.0.0.1:${port}/`, '--database-connections=3', ...options)
  try {
    for (const at of new Set(events.map((event) => event.at))) {
      await until(at)
      await client.query(ENQUEUE, [[...events.keys()].filter((n) => events[n].at === at)])
    }
    await until(seconds)
    const healthy = [...events.keys()].filter((n) => events[n].work < HANGS)
    const value = figure(healthy.map((n) => (appliedAt.get(n) ?? seconds) - events[n].at), appliedAt.size)
    return { value, blamed: (await client.query(BLAMED, [healthy])).rows.length }
  } finally {
    await program.stop()
    handler.close().closeAllConnections()
  }
}

/**
 * Runs all cases at once, since they leave the cores idle.
 * @param {Server} server
 * @param {string} program
 * @param {string} [previous] A release to compare with.
 */
export async function providers(server, program, previous) {
  const setups = [
    { name: 'defaults', path: program, options: [] },
    { name: 'minimum', path: program, options: ['--min-concurrency=64'] },
    ...(previous ? [{ name: 'previous', path: previous, options: [] }] : []),
  ]
  const pairs = CASES.flatMap((scenario) => setups.map((setup) => ({ scenario, ...setup })))
  // A minimum above a server's capacity is a mistake.
  const runs = pairs.filter(({ scenario, name }) => name !== 'minimum' || scenario.onlyFor !== 'defaults')
  const results = await Promise.all(runs.map(({ scenario, path, options }) => run(server, path, options, scenario)))
  for (const [place, { scenario, name }] of runs.entries()) {
    const [metric, unit, target, bound] = scenario.goal
    const hasTarget = name !== 'previous' && (scenario.onlyFor ?? name) === name
    const title = `${scenario.title}, ${name}`
    record(title, metric, results[place].value, unit, hasTarget ? target : undefined, bound)
    record(title, 'spent an attempt', results[place].blamed, 'messages')
  }
}
