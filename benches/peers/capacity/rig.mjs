// An inbox with a backlog, a service, and the dispatchers between them.
import { fork } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Program, failure } from '../sizing/program.mjs'

/** @import { Server } from '../sizing/server.mjs' */
/** @import { Counts, Profile } from './service.mjs' */
/**
 * @typedef {object} Setup
 * @property {string} program
 * @property {number} dispatchers
 * @property {number} [concurrency] Of each dispatcher. Without it, the default applies.
 */
/**
 * @typedef {object} Figures
 * @property {number} rate Applied messages per second.
 * @property {number} perRequest Applied messages per request.
 * @property {number} longestWait Milliseconds.
 */

const ENQUEUE = `SELECT count(outbox_enqueue('order', md5((n / 2)::text), 'OrderChanged', jsonb_build_object('n', n)))
  FROM generate_series($1::integer, $2::integer) AS n`
/** One transaction's order guards must fit PostgreSQL's lock table. */
const ENQUEUED_AT_ONCE = 4000

export class Inbox {
  #program
  #url
  #client
  #enqueued = 0

  /**
   * @param {string} program
   * @param {string} url
   * @param {import('pg').Client} client
   */
  constructor(program, url, client) {
    this.#program = program
    this.#url = url
    this.#client = client
  }

  /**
   * @param {Server} server
   * @param {string} program
   */
  static async create(server, program) {
    const url = await server.createDatabase()
    const client = await server.connect(url)
    await client.query('CREATE TABLE ledger (n integer PRIMARY KEY)')
    await new Program(program, url, 'public').run('migrate')
    await new Program(program, url, 'inbox').run('migrate', '--inbox', '--require-apply')
    return new Inbox(program, url, client)
  }

  /** @param {string} rows */
  async #count(rows) {
    return Number((await this.#client.query(`SELECT count(*) FROM ${rows}`)).rows[0].count)
  }

  applied() {
    return this.#count('ledger')
  }

  /** The messages that have spent an attempt on a failure. */
  blamed() {
    return this.#count(`inbox.outbox WHERE attempts > (status IN ('done', 'processing'))::integer`)
  }

  /** Adds aggregates of two messages, until this many messages wait. @param {number} backlog */
  async fill(backlog) {
    const end = (await this.applied()) + backlog
    while (this.#enqueued < end) {
      const first = this.#enqueued
      this.#enqueued = Math.min(end, first + ENQUEUED_AT_ONCE)
      await this.#client.query(ENQUEUE, [first, this.#enqueued - 1])
    }
    await new Program(this.#program, this.#url, 'public').run('run', '--drain', '--queue-url=inbox:inbox')
    await this.#client.query('VACUUM ANALYZE')
  }

  /**
   * Starts a service, which stays for as long as `use` runs.
   * @template T
   * @param {Profile} profile
   * @param {(service: Service) => Promise<T>} use
   */
  async serve(profile, use) {
    const folder = mkdtempSync(join(tmpdir(), 'outbox-capacity-'))
    const secret = `whsec_${randomBytes(32).toString('base64')}`
    writeFileSync(join(folder, 'secret'), secret, { mode: 0o600 })
    const env = { DATABASE_URL: this.#url, WEBHOOK_SECRET: secret }
    const child = fork(join(import.meta.dirname, 'service.mjs'), [JSON.stringify(profile)], { env })
    child.on('exit', (code) => code && failure.abort(new Error(`the service exited: ${code}`)))
    try {
      const [address] = await once(child, 'message', { signal: failure.signal })
      const options = [`--webhook=${address}`, `--webhook-secret-file=${join(folder, 'secret')}`]
      return await use(new Service(this, this.#url, child, options))
    } finally {
      child.kill()
      rmSync(folder, { recursive: true })
    }
  }
}

export class Service {
  #inbox
  #url
  #child
  #options

  /**
   * @param {Inbox} inbox
   * @param {string} url
   * @param {import('node:child_process').ChildProcess} child
   * @param {string[]} options With these, a dispatcher reaches it.
   */
  constructor(inbox, url, child, options) {
    this.#inbox = inbox
    this.#url = url
    this.#child = child
    this.#options = options
  }

  /**
   * Runs `scenario` while new dispatchers deliver the backlog. Also returns the calls per applied message.
   * @template T
   * @param {Setup} setup
   * @param {() => Promise<T>} scenario
   */
  async deliver({ program, dispatchers, concurrency }, scenario) {
    const count = async () => ({ applied: await this.#inbox.applied(), ...(await this.command({})) })
    const before = await count()
    const programs = Array.from({ length: dispatchers }, () => new Program(program, this.#url, 'inbox'))
    const limit = concurrency ? [`--concurrency=${concurrency}`] : []
    for (const each of programs) each.start('run', ...this.#options, ...limit)
    const result = await scenario().finally(() => Promise.all(programs.map((each) => each.stop())))
    const after = await count()
    return { ...result, calls: (after.calls - before.calls) / (after.applied - before.applied) }
  }

  /**
   * @param {{ withhold?: number }} command
   * @returns {Promise<Counts>}
   */
  async command(command) {
    this.#child.send(command)
    return (await once(this.#child, 'message', { signal: failure.signal }))[0]
  }

  /**
   * @param {number} warmUp Seconds.
   * @param {number} seconds
   * @returns {Promise<Figures>}
   */
  async measure(warmUp, seconds) {
    const after = async (/** @type {number} */ wait) => {
      await sleep(wait * 1000, undefined, { signal: failure.signal })
      return { at: performance.now(), applied: await this.#inbox.applied(), ...(await this.command({})) }
    }
    const start = await after(warmUp)
    const end = await after(seconds)
    const applied = end.applied - start.applied
    return {
      rate: (applied * 1000) / (end.at - start.at),
      perRequest: applied / (end.requests - start.requests),
      longestWait: Math.max(start.longestWait, end.longestWait),
    }
  }
}
