// Starts the contenders, each with its own database, and removes them again.
import { execFile, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { join } from 'node:path'
import { promisify } from 'node:util'
import pg from 'pg'
import { LEDGER } from './ledger.mjs'
import { createQueue, createSink, endpoint } from './sqs.mjs'

/**
 * @typedef {object} Contender
 * @property {string} name
 * @property {import('./queue.mjs').Queue} queue
 * @property {pg.Client} database
 * @property {AbortSignal} signal Aborted if a process exits or the user interrupts.
 */

export class Rig {
  #program
  #server
  #abort = new AbortController()
  /** @type {(() => unknown)[]} */
  #cleanups = []

  /**
   * @param {string} program The path of `outbox`.
   * @param {string} server A PostgreSQL URL whose role can create databases.
   */
  constructor(program, server) {
    this.#program = program
    this.#server = server
    for (const signal of ['SIGINT', 'SIGTERM']) {
      process.once(signal, () => this.#abort.abort(new Error('interrupted')))
    }
  }

  /**
   * `outbox receive` with its defaults, and an HTTP handler.
   * @param {number} concurrency
   * @param {{ requireApply?: boolean, program?: string }} options
   * @returns {Promise<Contender>}
   */
  async inbox(concurrency, name = 'inbox', options = {}) {
    const { requireApply = true, program = this.#program } = options
    const mode = [`--require-apply=${requireApply}`]
    const { database, env } = await this.#database(['--inbox', '--schema=billing', ...mode], program)
    const { port } = await this.#script('handler.mjs', { concurrency }, env)
    const { url, queue } = createQueue()
    const args = ['receive', '--schema=billing', '--listen=off', `--concurrency=${concurrency}`]
    args.push(`--queue-url=${url}`, `--webhook=http://127.0.0.1:${port}/`)
    const child = spawn(program, args, { env, stdio: ['ignore', 'ignore', 'pipe'] })
    this.#supervise('outbox receive', child)
    return { name, queue, database, signal: this.#abort.signal }
  }

  /**
   * sqs-consumer, once for each number of pollers.
   * @param {number} concurrency
   * @param {number[]} pollerCounts
   * @returns {Promise<Contender[]>}
   */
  async consumers(concurrency, pollerCounts) {
    const { database, env } = await this.#database(['--consumer'])
    const queues = pollerCounts.map((pollers) => ({ pollers, ...createQueue() }))
    const settings = queues.map(({ url, pollers }) => ({ url, pollers }))
    await this.#script('consumer.mjs', { concurrency, settings }, env)
    return queues.map(({ pollers, queue }) => ({
      name: `sqs-consumer, pollers=${pollers}`,
      queue,
      database,
      signal: this.#abort.signal,
    }))
  }

  /**
   * `outbox run` with its defaults. `run` executes another command on its database.
   * @param {Parameters<typeof createSink>[0]} onAccepted
   */
  async outbox(onAccepted) {
    const { database, env } = await this.#database([])
    const { signal } = this.#abort
    const url = createSink(onAccepted)
    const args = ['run', '--listen=off', `--queue-url=${url}`]
    const child = spawn(this.#program, args, { env, stdio: ['ignore', 'ignore', 'pipe'] })
    this.#supervise('outbox run', child)
    const run = (/** @type {string[]} */ command) => {
      const running = promisify(execFile)(this.#program, command, { env, signal })
      this.#cleanups.push(() => running.child.kill('SIGKILL'))
      return running
    }
    return { url, database, signal, run }
  }

  /** Stops the processes and drops the databases. */
  async clear() {
    for (const cleanup of this.#cleanups.splice(0).reverse()) await cleanup()
  }

  /** @param {string[]} migrateArgs */
  async #database(migrateArgs, program = this.#program) {
    const name = `bench_inbox_${randomBytes(6).toString('hex')}`
    const admin = await this.#connect(this.#server)
    await admin.query(`CREATE DATABASE ${name}`)
    this.#cleanups.push(() => admin.query(`DROP DATABASE ${name} WITH (FORCE)`))
    const url = new URL(this.#server)
    url.pathname = name
    // Nothing is inherited, so the user's AWS and outbox settings have no effect.
    const env = {
      DATABASE_URL: url.href,
      AWS_ENDPOINT_URL: endpoint,
      AWS_REGION: 'us-east-1',
      AWS_ACCESS_KEY_ID: 'test',
      AWS_SECRET_ACCESS_KEY: 'test',
      AWS_EC2_METADATA_DISABLED: 'true',
    }
    await promisify(execFile)(program, ['migrate', ...migrateArgs], { env })
    const database = await this.#connect(url.href)
    await database.query(LEDGER)
    return { database, env }
  }

  /** @param {string} url */
  async #connect(url) {
    const client = new pg.Client(url)
    client.on('error', (error) => this.#abort.abort(error))
    await client.connect()
    this.#cleanups.push(() => client.end())
    return client
  }

  /**
   * Starts a script and returns its first message.
   * @param {string} file
   * @param {object} options
   * @param {NodeJS.ProcessEnv} env
   */
  async #script(file, options, env) {
    const args = [join(import.meta.dirname, file), JSON.stringify(options)]
    const child = spawn(process.execPath, args, { env, stdio: ['ignore', 2, 2, 'ipc'] })
    this.#supervise(file, child)
    const [message] = await once(child, 'message', { signal: this.#abort.signal })
    return message
  }

  /**
   * @param {string} name
   * @param {import('node:child_process').ChildProcess} child
   */
  #supervise(name, child) {
    let log = ''
    child.stderr?.on('data', (text) => (log = (log + text).slice(-2000)))
    const closed = once(child, 'close').then(([code, signal]) => {
      if (!child.killed) this.#abort.abort(new Error(`${name} exited: ${code ?? signal}\n${log}`))
    })
    this.#cleanups.push(() => {
      child.kill('SIGKILL')
      return closed
    })
  }
}
