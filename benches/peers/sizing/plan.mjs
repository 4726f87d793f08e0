// Calculates what a rate needs, for "Sizing" in docs/reference/performance.md.

/** @typedef {Record<string, Record<string, number>>} Side Median figures, by scenario. */
/** @typedef {Record<'outbox' | 'inbox', Side>} Costs */

const RATES = [1000, 100_000, 1_000_000]
/** The messages/s of the example servers, each with an outbox and an inbox. */
const EXAMPLE_RATES = [50, 500, 1500]
const DAY = 86_400
/** What messages may use of one server. */
const SERVER = { cores: 8, walPerSecond: 125e6, bytes: 32e12 }
/** The recommended retention. It sets only the storage: WAL and CPU are measured on a model of one day. */
const RETENTION_DAYS = 7
const ID_RECORD_DAYS = 30
/** `--retention` pauses after each step, on average five times as long as the step took. */
const PURGE_SHARE = 1 / 6
/** Requests per second and action: the default, and the lowest in high throughput mode. */
const QUEUE = { default: 300, highThroughput: 2400 }

/** @param {number} value */
const round = (value, digits = 2) => value.toLocaleString('en-US', { maximumSignificantDigits: digits })

/**
 * What one message per second needs, and the rates at which a server is full.
 * @param {Side} side
 */
function demand(side) {
  const { steady, backlog, 'random ids': random, 'random ids, compressed WAL': compressed } = side
  const higher = (/** @type {string} */ key) => Math.max(steady[key], random[key])
  const cores = higher('PostgreSQL µs') / 1e6
  const wal = random['WAL B']
  const perDay = steady['stored B'] * DAY
  const idRecords = steady['id records B'] * DAY * ID_RECORD_DAYS
  const storage = perDay * RETENTION_DAYS + idRecords
  const limits = {
    CPU: SERVER.cores / cores,
    WAL: SERVER.walPerSecond / wal,
    storage: SERVER.bytes / storage,
  }
  const [[first, capacity]] = Object.entries(limits).sort((a, b) => a[1] - b[1])
  return {
    cores,
    wal,
    orderedWal: side['ordered ids']['WAL B'],
    fivePerAggregateWal: side['random ids, five messages each']['WAL B'],
    compressedWal: compressed['WAL B'],
    perDay,
    idRecords,
    storage,
    limits,
    first,
    capacity,
    purgeRate: (PURGE_SHARE * 1e6) / backlog['purge µs'],
    programCores: higher('program µs') / 1e6,
    connections: steady.connections,
    requests: Math.max(...['sends', 'receives', 'deletes'].map(higher)),
  }
}

/** @param {Costs} costs */
export function plan(costs) {
  const sides = [demand(costs.outbox), demand(costs.inbox)]
  const [outbox, inbox] = sides
  const requests = Math.max(outbox.requests, inbox.requests)
  const both = (/** @type {(side: typeof outbox) => number} */ figure) =>
    sides.map((side) => round(figure(side))).join(' / ')

  const columns = RATES.map((rate) => {
    const [outboxServers, inboxes] = sides.map(({ capacity }) => Math.ceil(rate / capacity))
    // An outbox sends an aggregate type to one queue, so each queue needs an outbox.
    const outboxes = Math.max(outboxServers, inboxes)
    // At most one busy core per process, and one spare process.
    const [dispatchers, receivers] = [outboxes, inboxes].map(
      (count, n) => count * (Math.ceil((rate * sides[n].programCores) / count) + 1),
    )
    const exact = (/** @type {number[]} */ ...counts) =>
      counts.map((count) => count.toLocaleString('en-US')).join(' / ')
    return {
      'messages/s': exact(rate),
      servers: exact(outboxServers, inboxes),
      'first limit of a server': `${outbox.first} / ${inbox.first}`,
      'outboxes / inboxes, each with a queue': exact(outboxes, inboxes),
      'dispatchers / receivers': exact(dispatchers, receivers),
      'their connections': exact(dispatchers * outbox.connections, receivers * inbox.connections),
      'their busy cores': both((side) => rate * side.programCores),
      'busy PostgreSQL cores': both((side) => rate * side.cores),
      'WAL, MB/s': both((side) => (rate * side.wal) / 1e6),
      'storage per day of retention, TB': both((side) => (rate * side.perDay) / 1e12),
      "the inboxes' id records, TB": round((rate * inbox.idRecords) / 1e12),
      'requests/s of the busiest SQS action': round(rate * requests),
      'the same per queue': round((rate * requests) / inboxes),
    }
  })
  const needs = Object.keys(columns[0]).map((name, row) => [
    name,
    ...columns.map((column) => Object.values(column)[row]),
  ])

  const limits = [
    ['limit', 'messages/s'],
    ['a queue without high throughput mode', round(QUEUE.default / requests)],
    ['a queue with it, at the lowest regional quota', round(QUEUE.highThroughput / requests)],
    ["a server's WAL", both((side) => side.limits.WAL)],
    ['the same with five messages per aggregate', both((side) => SERVER.walPerSecond / side.fivePerAggregateWal)],
    ['the same with `wal_compression`', both((side) => SERVER.walPerSecond / side.compressedWal)],
    ['the same with time-ordered ids', both((side) => SERVER.walPerSecond / side.orderedWal)],
    ["a server's CPU", both((side) => side.limits.CPU)],
    ["a server's storage", both((side) => side.limits.storage)],
    ['purging with `--retention`', both((side) => side.purgeRate)],
  ]

  const storage = outbox.storage + inbox.storage
  const examples = [
    ['an outbox and an inbox on one server, messages/s', ...EXAMPLE_RATES.map((rate) => round(rate))],
    [`storage after ${ID_RECORD_DAYS} days, GB`, ...EXAMPLE_RATES.map((rate) => round((rate * storage) / 1e9, 3))],
  ]
  return [needs, limits, examples]
}
