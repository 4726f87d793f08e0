// The messages, and the application on either side: a producer and a handler.
import { randomBytes, randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { message } from '../inbox/queue.mjs'
import { createQueue, createSink } from '../inbox/sqs.mjs'
import { failure, settle } from './program.mjs'

/** @import { Client } from 'pg' */
/** @import { Program } from './program.mjs' */
/** @typedef {{ n: number, aggregate: string, body: string }} Message */
/** @typedef {(messages: Message[], rate?: number) => Promise<void>} Deliver No rate: a backlog. */
/** @typedef {(program: Program, clients: Client[]) => Promise<Deliver>} Side */

export const SCHEMA = 'sizing'
const PAYLOAD_BYTES = 1000

let last = 0

/**
 * Messages of new aggregates, which take turns.
 * @param {number} count
 * @param {boolean} isOrdered Whether the aggregates' UUIDs ascend.
 * @param {number} perAggregate
 * @returns {Message[]}
 */
export function messages(count, isOrdered, perAggregate) {
  const aggregates = Array.from({ length: Math.ceil(count / perAggregate) }, (_, index) => {
    const prefix = isOrdered ? (0xf000_0000 + last + index).toString(16) : ''
    return prefix + randomUUID().slice(prefix.length)
  })
  return Array.from({ length: count }, (_, index) => {
    const n = ++last
    const size = PAYLOAD_BYTES - JSON.stringify({ n, text: '' }).length
    const body = JSON.stringify({ n, text: randomBytes(size).toString('hex').slice(size) })
    return { n, aggregate: aggregates[index % aggregates.length], body }
  })
}

/**
 * Calls `send` for each message, at irregular times that average `rate` per second.
 * @param {Message[]} batch
 * @param {number} rate
 * @param {(message: Message) => unknown} send
 */
async function pace(batch, rate, send) {
  let due = performance.now()
  for (const message of batch) {
    failure.signal.throwIfAborted()
    due += (Math.random() * 2000) / rate
    if (due > performance.now()) await sleep(due - performance.now())
    await send(message)
  }
}

/** Fails the benchmark unless each message arrives once. */
class Arrivals {
  /** @type {Set<number>} */
  #missing = new Set()

  /** @param {Message[]} batch */
  expect(batch) {
    for (const { n } of batch) this.#missing.add(n)
  }

  /** @param {number} n */
  add(n) {
    if (!this.#missing.delete(n)) failure.abort(new Error(`message ${n} arrived twice`))
  }

  complete() {
    return settle('missing messages', () => this.#missing.size)
  }
}

/** @type {Side} One transaction per message, and `outbox run`. */
export async function outbox(program, clients) {
  const arrivals = new Arrivals()
  const url = createSink((entry) => arrivals.add(JSON.parse(entry.MessageBody).n))
  const start = () => program.start('run', `--queue-url=${url}`)
  const text = `SELECT ${SCHEMA}.outbox_enqueue('order', $1, 'OrderPaid', $2)`
  start()
  return async (batch, rate) => {
    arrivals.expect(batch)
    if (!rate) await program.stop()
    const producers = clients.map((client, index) =>
      pace(
        batch.filter(({ n }) => n % clients.length === index),
        (rate ?? Infinity) / clients.length,
        ({ aggregate, body }) => client.query({ name: 'enqueue', text, values: [aggregate, body] }),
      ),
    )
    await Promise.all(producers)
    if (!rate) start()
    await arrivals.complete()
  }
}

/** @type {Side} `outbox receive`, and a handler that only calls `outbox_apply`. */
export async function inbox(program, clients) {
  const arrivals = new Arrivals()
  const text = `SELECT ${SCHEMA}.outbox_apply($1) AS is_new`
  /** @type {Promise<unknown>[]} The last query of each client. */
  const turns = clients.map(async () => {})
  const handler = createServer({ keepAliveTimeout: 0 }, async (request, response) => {
    try {
      const { data, idempotencykey } = /** @type {any} */ (await json(request))
      const index = data.n % clients.length
      const query = { name: 'apply', text, values: [idempotencykey] }
      const applied = turns[index].then(() => clients[index].query(query))
      turns[index] = applied
      if ((await applied).rows[0].is_new) arrivals.add(data.n)
      response.writeHead(204).end()
    } catch (error) {
      failure.abort(error)
    }
  })
  await once(handler.listen(0, '127.0.0.1').unref(), 'listening')
  const { port } = /** @type {import('node:net').AddressInfo} */ (handler.address())
  const { url, queue } = createQueue()
  program.start('receive', `--queue-url=${url}`, `--webhook=http://127.0.0.1:${port}/`)
  // As large as the ids of a real outbox, which follow the clock.
  const firstId = Date.now() * 1000
  const encode = (/** @type {Message} */ one) => message(firstId + one.n, one.aggregate, one.body)
  return async (batch, rate) => {
    arrivals.expect(batch)
    if (rate) await pace(batch, rate, (one) => queue.send([encode(one)]))
    else queue.send(batch.map(encode))
    await arrivals.complete()
    await settle('messages in the queue', () => queue.size)
  }
}
