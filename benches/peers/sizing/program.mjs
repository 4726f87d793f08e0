// Runs `outbox` on one schema, and accounts for its CPU time.
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { endpoint } from '../inbox/sqs.mjs'
import { cpuTime } from './server.mjs'

const STALL_MS = 60_000

/** Aborted if a process exits or the user interrupts. */
export const failure = new AbortController()

/**
 * Waits until `left` returns 0.
 * @param {string} what
 * @param {() => number | Promise<number>} left
 */
export async function settle(what, left) {
  let progress = { left: Infinity, at: 0 }
  for (let now = await left(); now > 0; now = await left()) {
    if (now < progress.left) progress = { left: now, at: performance.now() }
    if (performance.now() - progress.at > STALL_MS) throw new Error(`stalled with ${now} ${what}`)
    await sleep(50)
    failure.signal.throwIfAborted()
  }
}

/**
 * Nothing is inherited, so the user's AWS and outbox settings have no effect.
 * @param {string} url
 */
export const environment = (url) => ({
  DATABASE_URL: url,
  AWS_ENDPOINT_URL: endpoint,
  AWS_REGION: 'us-east-1',
  AWS_ACCESS_KEY_ID: 'test',
  AWS_SECRET_ACCESS_KEY: 'test',
  AWS_EC2_METADATA_DISABLED: 'true',
})

export class Program {
  #path
  #env
  #spent = 0
  /** @type {import('node:child_process').ChildProcess | undefined} */
  #child

  /**
   * @param {string} path
   * @param {string} url
   * @param {string} schema
   */
  constructor(path, url, schema) {
    this.#path = path
    this.#env = { ...environment(url), OUTBOX_SCHEMA: schema, OUTBOX_LISTEN: '127.0.0.1:0' }
  }

  /** @param {string[]} args */
  async run(...args) {
    await promisify(execFile)(this.#path, args, { env: this.#env, signal: failure.signal })
  }

  /** @param {string[]} args */
  start(...args) {
    const child = spawn(this.#path, args, { env: this.#env, stdio: ['ignore', 'ignore', 'pipe'] })
    let log = ''
    child.stderr.on('data', (text) => (log = (log + text).slice(-2000)))
    child.on('close', (code, signal) => {
      if (this.#child !== child) return
      this.#child = undefined
      failure.abort(new Error(`outbox ${args[0]} exited: ${code ?? signal}\n${log}`))
    })
    this.#child = child
  }

  async stop() {
    const child = this.#child
    this.#spent = this.cpu()
    this.#child = undefined
    if (child?.kill()) await once(child, 'close')
  }

  /** Microseconds of CPU time of the processes that `start` started. */
  cpu() {
    return this.#spent + (this.#child?.pid ? cpuTime(this.#child.pid).own : 0)
  }
}
