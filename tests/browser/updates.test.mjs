import assert from 'node:assert/strict'
import { test } from 'node:test'
import { order } from '../../examples/console/orders.mjs'
import { search, see } from './support/browser.mjs'
import { open } from './support/fixture.mjs'

test("times are in the reader's zone, also after an update", async (t) => {
  const { pipeline, page } = await open(t, { messages: order('order-42', undefined, 1) }, { timezoneId: 'Asia/Tokyo' })
  const written = (/** @type {number} */ index) => page.locator('td[data-label=Written] time').nth(index).innerText()
  const insert = (/** @type {string} */ at) =>
    pipeline.shop.pool.query(
      `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, created_at)
       SELECT aggregate_type, aggregate_id, event_type, payload, $1 FROM outbox ORDER BY id LIMIT 1`,
      [at],
    )
  await insert('2025-01-31T20:15:00Z')

  await search(page, 'order-42')

  assert.match(await written(1), /1 Feb.*05:15:00/)
  assert.equal(await page.locator('#zone').innerText(), 'Times are in Asia/Tokyo.')
  await insert('2025-01-31T21:45:00Z')
  assert.match(await written(2), /1 Feb.*06:45:00/)
})

test('a banner says that the page is outdated for as long as updates fail', async (t) => {
  const { page, context } = await open(t, {})
  const banner = page.getByRole('status').filter({ hasText: /This page is from .* does not respond/ })
  await see(page, 'Nothing is stuck')

  await context.setOffline(true)
  await banner.waitFor()

  await context.setOffline(false)
  await banner.waitFor({ state: 'hidden' })
})

test("an aggregate's page follows somebody else's hold, and otherwise keeps a typed reason", async (t) => {
  const { pipeline, page } = await open(t, { messages: order('order-42', undefined, 1) })
  await search(page, 'order-42')
  const card = page.locator('#hold')
  const reason = card.getByLabel('Reason').first()
  await reason.fill('Not yet decided')
  await pipeline.write(order('order-42', undefined, 1))
  await page.locator('td[data-label=Written]').nth(1).waitFor()
  assert.equal(await reason.inputValue(), 'Not yet decided')

  const hold = "INSERT INTO outbox_hold (kind, name, reason, held_by) VALUES ('aggregate', 'order-42', 'A dispute', 'bob')"
  await pipeline.shop.pool.query(hold)

  await card.getByText('Held in shop by bob').waitFor()
  assert.equal(await card.getByRole('button', { name: 'Hold in shop' }).count(), 0)
})
