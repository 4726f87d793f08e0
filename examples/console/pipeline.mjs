// shop (outbox) -> `outbox run` -> SQS FIFO queue -> `outbox receive` -> billing (inbox) -> handler
import { TABLES, handler } from './billing.mjs'
import { FAULTS, order } from './orders.mjs'

/** @typedef {Awaited<ReturnType<import('./scratch.mjs').Scratch['database']>>} Database */

const BATCH = 5_000

export class Pipeline {
  #nextOrder = 1000

  /**
   * @param {import('./scratch.mjs').Scratch} scratch
   * @param {string} program The path of `outbox`.
   * @param {{ shop: Database, billing: Database, queueUrl: string }} parts
   */
  constructor(scratch, program, { shop, billing, queueUrl }) {
    this.scratch = scratch
    this.program = program
    this.shop = shop
    this.billing = billing
    this.queueUrl = queueUrl
  }

  /**
   * @param {import('./scratch.mjs').Scratch} scratch
   * @param {string} program
   */
  static async start(scratch, program) {
    const [shop, billing] = [await scratch.database('shop'), await scratch.database('billing')]
    const queueUrl = await scratch.queue('orders')
    await Promise.all([
      scratch.run(program, ['migrate'], { DATABASE_URL: shop.url }),
      scratch.run(program, ['migrate', '--inbox', '--require-apply', '--schema=billing'], { DATABASE_URL: billing.url }),
    ])
    await billing.pool.query(TABLES)
    const webhook = await scratch.serve(handler(billing.pool))
    // Frequent samples fill the overview's plots sooner.
    const common = ['--listen=off', `--queue-url=${queueUrl}`, '--sample-interval=2s']
    scratch.start(program, ['run', ...common], { DATABASE_URL: shop.url })
    const receive = ['receive', ...common, '--schema=billing', `--webhook=${webhook}/`, '--concurrency=4']
    scratch.start(program, receive, { DATABASE_URL: billing.url })
    return new Pipeline(scratch, program, { shop, billing, queueUrl })
  }

  /**
   * Starts `outbox console` on both databases.
   * @param {string[]} options
   */
  async console(options = [], listen = '127.0.0.1:0') {
    const args = ['console', '--json', `--listen=${listen}`, '--connect=shop,url-env=SHOP_URL', ...options]
    args.push(`--connect=billing,url-env=BILLING_URL,schema=billing,queue-url=${this.queueUrl}`)
    const env = { SHOP_URL: this.shop.url, BILLING_URL: this.billing.url }
    const { output, stop } = this.scratch.start(this.program, args, env)
    await this.scratch.until("the console's link", () => output().endsWith('}\n'))
    const { url, address } = JSON.parse(output())
    return { link: String(url), origin: `http://${address}`, stop }
  }

  /**
   * A plain INSERT, because `outbox_enqueue` would reject an invalid header name.
   * @param {import('./orders.mjs').Message[]} messages
   */
  async write(messages) {
    for (let start = 0; start < messages.length; start += BATCH) {
      await this.shop.pool.query(
        `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers)
         SELECT 'order', m->>'aggregate_id', m->>'event_type', m->'payload', m->'headers'
         FROM jsonb_array_elements($1) WITH ORDINALITY AS messages (m, position) ORDER BY position`,
        [JSON.stringify(messages.slice(start, start + BATCH))],
      )
    }
  }

  newOrderId() {
    return `order-${this.#nextOrder++}`
  }

  /**
   * Writes orders whose first message becomes a gate, with one behind it, and waits for that.
   * `header` gates are in the shop. `country` gates are in billing, and flow after a retry.
   * @param {{ header?: number, country?: number }} counts
   */
  async block({ header = 0, country = 0 }) {
    const orders = (/** @type {number} */ length, /** @type {import('./orders.mjs').Fault} */ fault) =>
      Array.from({ length }, () => order(this.newOrderId(), fault, 2)).flat()
    await this.write([...orders(country, FAULTS.country), ...orders(header, FAULTS.header)])
    await this.settle()
    if (country) await this.billing.pool.query("INSERT INTO public.tax_rate VALUES ('NO', 25)")
  }

  /** Waits until every message is applied, skipped, dead, or behind a dead one. */
  async settle() {
    const moving = (/** @type {string} */ table) => `
      SELECT count(*) AS count FROM (
        SELECT DISTINCT ON (aggregate_id) status FROM ${table} WHERE status <> 'done' ORDER BY aggregate_id, id
      ) AS head WHERE status <> 'dead'`
    const sent = "SELECT count(*) FROM outbox WHERE status = 'done' AND skip_reason IS NULL"
    const count = async (/** @type {Database} */ { pool }, /** @type {string} */ query) =>
      Number((await pool.query(query)).rows[0].count)
    // In the direction of flow, so that no message slips between two queries.
    const isSettled = async () =>
      !(await count(this.shop, moving('outbox'))) &&
      (await count(this.shop, sent)) <= (await count(this.billing, 'SELECT count(*) FROM billing.outbox')) &&
      !(await count(this.billing, moving('billing.outbox')))
    await this.scratch.until('the pipeline to settle', isSettled, 300_000)
  }
}
