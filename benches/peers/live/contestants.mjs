// What a service can do with an event, beside its business change.
import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { message } from '../inbox/queue.mjs'
import { createQueue, createSink } from '../inbox/sqs.mjs'
import { Program, environment, failure } from '../sizing/program.mjs'

/** @import { Client } from 'pg' */
/** @typedef {{ n: number, aggregate: string, payload: { n: number, text: string } }} Event */
/**
 * @typedef {object} Rig
 * @property {string} url An empty database.
 * @property {(event: Event, also?: (client: Client) => Promise<unknown>) => Promise<void>} commit
 *   Commits the event's business change, and `also` in the same transaction.
 * @property {(n: number) => void} arrived
 */
/**
 * @typedef {object} Running
 * @property {(event: Event) => Promise<void>} write
 * @property {() => Promise<unknown>} [stop]
 */
/** @typedef {(rig: Rig) => Promise<Running>} Contestant */

const SCHEMA = 'live'

/** @type {Contestant} The business transaction alone. */
export async function alone({ commit, arrived }) {
  return { write: (event) => commit(event).then(() => arrived(event.n)) }
}

/** @type {Contestant} One INSERT into a table with only a primary key, which nobody reads. */
export async function floor({ commit, arrived }) {
  const insert = `INSERT INTO events (aggregate_type, aggregate_id, event_type, payload)
    VALUES ('order', $1, 'OrderChanged', $2) RETURNING id`
  return {
    async write(event) {
      await commit(event, (client) => client.query(insert, [event.aggregate, event.payload]))
      arrived(event.n)
    },
  }
}

/** @param {Rig['arrived']} arrived */
const sink = (arrived) => createSink((entry) => arrived(JSON.parse(entry.MessageBody).n))

/**
 * @param {string} path
 * @returns {Contestant}
 */
export function outbox(path) {
  const enqueue = `SELECT ${SCHEMA}.outbox_enqueue('order', $1, 'OrderChanged', $2)`
  return async ({ url, commit, arrived }) => {
    const program = new Program(path, url, SCHEMA)
    await program.run('migrate')
    program.start('run', `--queue-url=${sink(arrived)}`)
    return {
      write: (event) => commit(event, (client) => client.query(enqueue, [event.aggregate, event.payload])),
      stop: () => program.stop(),
    }
  }
}

/**
 * @param {string} setting
 * @returns {Contestant}
 */
export function pgBoss(setting) {
  return async ({ url, commit, arrived }) => {
    // The module has one connection, so each setting needs its own instance.
    /** @type {typeof import('../pg-boss.mjs')} */
    const boss = await import(`../pg-boss.mjs?${randomUUID()}`)
    await boss.setUp(url)
    const main = fileURLToPath(new URL('../main.mjs', import.meta.url))
    const env = { ...environment(url), QUEUE_URL: sink(arrived), SETTING: setting }
    const worker = spawn(process.execPath, [main, 'pg-boss', 'run'], { env, stdio: 'ignore' })
    const closed = once(worker, 'close')
    return {
      write: (event) => commit(event, (client) => boss.add(client, [{ ...event, isLater: false }])),
      stop: () => (worker.kill(), Promise.all([closed, boss.close()])),
    }
  }
}

/**
 * Events come from a queue, and a handler commits the business change.
 * @param {string} path
 * @returns {Contestant}
 */
export function inbox(path) {
  return async ({ url, commit, arrived }) => {
    const handler = createServer({ keepAliveTimeout: 0 }, async (request, response) => {
      try {
        const { data, subject, idempotencykey } = /** @type {any} */ (await json(request))
        const apply = (/** @type {Client} */ client) =>
          client.query(`SELECT ${SCHEMA}.outbox_apply($1)`, [idempotencykey])
        await commit({ n: data.n, aggregate: subject, payload: data }, apply)
        arrived(data.n)
        response.writeHead(204).end()
      } catch (error) {
        failure.abort(error)
      }
    })
    await once(handler.listen(0, '127.0.0.1').unref(), 'listening')
    const { port } = /** @type {import('node:net').AddressInfo} */ (handler.address())
    const { url: queueUrl, queue } = createQueue()
    const program = new Program(path, url, SCHEMA)
    await program.run('migrate', '--inbox', '--require-apply')
    program.start('receive', `--queue-url=${queueUrl}`, `--webhook=http://127.0.0.1:${port}/`)
    // As large as the ids of a real outbox, which follow the clock.
    const firstId = Date.now() * 1000
    return {
      async write({ n, aggregate, payload }) {
        queue.send([message(firstId + n, aggregate, JSON.stringify(payload))])
      },
      stop: () => program.stop().finally(() => handler.close()),
    }
  }
}
