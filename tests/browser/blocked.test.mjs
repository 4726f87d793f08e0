// A deployment makes the handler fail, and no message is dead. Retries have their default settings.
import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { test } from 'node:test'
import { order } from '../../examples/console/orders.mjs'
import { confirm, edit, follow, plan, reach, see, submit, visit } from './support/browser.mjs'
import { booked, open } from './support/fixture.mjs'

const BUGS = `
  CREATE FUNCTION public.bug() RETURNS trigger LANGUAGE plpgsql AS $$
  BEGIN
    IF NEW.total_cents = 1 THEN RAISE 'the ledger of % is closed', NEW.order_id; END IF;
    IF NEW.total_cents = 2 THEN RAISE 'no exchange rate for %', NEW.order_id; END IF;
    RETURN NEW;
  END $$;
  CREATE TRIGGER bug BEFORE INSERT ON public.ledger FOR EACH ROW EXECUTE FUNCTION public.bug()`

/** @param {number} cents */
const costing = (cents) => (/** @type {import('../../examples/console/orders.mjs').Message} */ { payload }) =>
  void (payload.total_cents = cents)

/** The path in the link of the alert. */
async function alertPath() {
  const rules = await readFile(new URL('../../dashboards/alerts.yaml', import.meta.url), 'utf8')
  const anchor = rules.split('alert: OutboxAggregatesBlocked')[1].match(/console_url: [*&](\w+)/)?.[1]
  return rules.split(`&${anchor}`)[1].match(/\}\}(\/\w*)/)?.[1]
}

/**
 * The seconds since an instant that a query of the inbox's database returns.
 * @param {import('../../examples/console/pipeline.mjs').Pipeline} pipeline
 * @param {string} instant
 */
async function secondsSince({ billing }, instant) {
  return Number((await billing.pool.query(`SELECT extract(epoch FROM now() - (${instant})) AS s`)).rows[0].s).toFixed(1)
}

const FIRST_FAILURE = 'SELECT min(failed_at) FROM billing.outbox_failure'

test('300 failing orders are grouped by cause, and one retry of each applies them in order', async (t) => {
  const { scratch, pipeline, page, origin } = await open(t, {})
  await pipeline.billing.pool.query(BUGS)
  await visit(page, origin + (await alertPath()))
  const orders = Array.from({ length: 300 }, (_, index) => order(pipeline.newOrderId(), costing(1 + (index % 2)), 2))
  await pipeline.write(orders.flat())
  // Healthy orders keep the circuit breaker closed, as in a service with traffic.
  const healthy = () => pipeline.write(order(pipeline.newOrderId(), undefined, 2))
  const traffic = setInterval(() => healthy().catch(() => {}), 1_000)
  scratch.defer(() => clearInterval(traffic))

  for (const cause of [/is closed/, /no exchange rate/]) {
    await page.getByRole('row', { name: cause }).getByText('150', { exact: true }).first().waitFor()
  }
  t.diagnostic(`counted ${await secondsSince(pipeline, FIRST_FAILURE)} s after the first failure`)
  clearInterval(traffic)
  // Without this, some would recover by themselves, and the counts to confirm would vary.
  const backoff = `UPDATE billing.outbox SET available_at = now() + interval '5 minutes'
                   WHERE status = 'pending' AND last_error IS NOT NULL AND available_at < now() + interval '4 minutes'`
  const waiting = "SELECT FROM billing.outbox WHERE available_at > now() + interval '3 minutes'"
  await scratch.until('a long backoff', async () => {
    await pipeline.billing.pool.query(backoff)
    return (await pipeline.billing.pool.query(waiting)).rowCount === 300
  })
  await pipeline.billing.pool.query('DROP TRIGGER bug ON public.ledger')
  const fixedAt = performance.now()

  for (const cause of [/is closed/, /no exchange rate/]) {
    await follow(page, cause)
    await plan(page)
    await confirm(page, 150)
    await reach(page, 'Done')
    await follow(page, 'See what is still blocked')
  }
  await pipeline.settle()
  t.diagnostic(`applied ${((performance.now() - fixedAt) / 1000).toFixed(1)} s after the fix`)
  const steps = await booked(pipeline)
  assert.deepEqual(
    orders.map(([first]) => steps[first.aggregate_id]),
    Array(300).fill([1, 2]),
  )
  await follow(page, 'Overview')
  await see(page, 'Nothing is stuck')
})

test('a poison message without other traffic is found and replaced', async (t) => {
  const { pipeline, page, origin } = await open(t, {})
  await pipeline.billing.pool.query(BUGS)
  await visit(page, origin + (await alertPath()))
  await pipeline.write(order('order-42', costing(1), 2))

  await follow(page, /is closed/)
  t.diagnostic(`counted ${await secondsSince(pipeline, FIRST_FAILURE)} s after the first failure`)
  await see(page, '1 blocked aggregate')
  await follow(page, /^\d+$/)
  await see(page, 'Failed attempts')
  await submit(page, 'Show payload')
  await edit(page, '"total_cents": 1', '"total_cents": 4990')
  const fixedAt = performance.now()
  await submit(page, 'Replace and retry')
  await see(page, 'It was replaced')

  await pipeline.settle()
  t.diagnostic(`applied ${((performance.now() - fixedAt) / 1000).toFixed(1)} s after the fix`)
  assert.deepEqual(await booked(pipeline), { 'order-42': [1, 2] })
})
