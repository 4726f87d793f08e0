import assert from 'node:assert/strict'
import { test } from 'node:test'
import { confirm, follow, plan, reach, see, submit, visit } from './support/browser.mjs'
import { audited, booked, open } from './support/fixture.mjs'

/**
 * Asserts that this many orders were booked completely and in order, and no others.
 * @param {import('../../examples/console/pipeline.mjs').Pipeline} pipeline
 * @param {number} count
 */
async function assertFlowed(pipeline, count) {
  await pipeline.settle()
  assert.deepEqual(Object.values(await booked(pipeline)), Array(count).fill([1, 2]))
}

test("from an alert's link, 300 gates of two causes flow again in order", async (t) => {
  const { pipeline, page, context, console } = await open(t, { header: 150, country: 150 })
  await context.clearCookies()
  await page.evaluate(() => localStorage.clear())

  await page.goto(`${console.origin}/causes`)
  await page.getByLabel('Link or token').fill(console.link)
  await submit(page, 'Continue')
  for (const { cause, header } of [{ cause: /header name/, header: 'user agent' }, { cause: /no tax rate/ }]) {
    await follow(page, cause)
    await see(page, '150 blocked aggregates')
    await plan(page, { header })
    await confirm(page, 150)
    await reach(page, 'Done')
    await follow(page, 'See what is still blocked')
  }

  await assertFlowed(pipeline, 300)
  await follow(page, 'Overview')
  await see(page, 'Nothing is stuck')
})

test('a bulk action finishes after its tab is closed', async (t) => {
  const { scratch, pipeline, page, context, origin } = await open(t, { header: 20 })
  await visit(page, `${origin}/causes`)
  await follow(page, /header name/)
  await plan(page, { header: 'user agent', rate: 10 })
  // While the last gate is locked, the action cannot finish.
  const blocker = await pipeline.shop.pool.connect()
  scratch.defer(() => blocker.release(true))
  await blocker.query("BEGIN; SELECT FROM outbox WHERE status = 'dead' ORDER BY id DESC LIMIT 1 FOR UPDATE")
  await confirm(page, 20)
  await reach(page, 'Running')

  await page.close()
  await blocker.query('ROLLBACK')

  await scratch.until('the action', async () => (await audited(pipeline, 'shop')).length === 20)
  await assertFlowed(pipeline, 20)
  const later = await context.newPage()
  await visit(later, `${origin}/actions`)
  await see(later, '20 of 20')
})

test('Stop leaves the remaining gates as they were', async (t) => {
  const { pipeline, page, origin } = await open(t, { header: 200 })
  await visit(page, `${origin}/causes`)
  await follow(page, /header name/)
  await plan(page, { header: 'user agent', rate: 1 })
  await confirm(page, 200)
  await see(page, /^[1-9]\d* of 200$/)

  await submit(page, 'Stop')

  await reach(page, 'Stopped')
  await see(page, 'stopped by on-call')
  const done = parseInt(await page.getByText(/^\d+ of 200$/).innerText())
  await assertFlowed(pipeline, done)
  assert.equal((await audited(pipeline, 'shop')).length, done)
  await follow(page, 'See what is still blocked')
  await see(page, `${200 - done} blocked aggregates`)
})
