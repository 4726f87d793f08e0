import assert from 'node:assert/strict'
import { resolve } from 'node:path'
import { test } from 'node:test'
import { FAULTS, order } from '../../examples/console/orders.mjs'
import { edit, follow, openGate, retry, search, see, submit } from './support/browser.mjs'
import { OPERATOR, audited, booked, open } from './support/fixture.mjs'

const blocked = () => ({ messages: order('order-42', FAULTS.amount) })

test('a search follows order-42 from the shop to its gate in billing', async (t) => {
  const { page } = await open(t, blocked())

  await search(page, 'order-42')

  await see(page, 'Blocked in billing')
  const states = (/** @type {string} */ name) => page.locator(`td[data-label=${name}] .chip`).allTextContents()
  assert.deepEqual(await states('shop'), Array(5).fill('Sent'))
  assert.deepEqual(await states('billing'), ['Applied', 'Applied', 'Applied', 'Dead', 'Waiting'])
  await follow(page, 'Open message')
  await see(page, 'total_cents must be an integer')
})

test('a payload is replaced only after its diff was shown', async (t) => {
  const { pipeline, page } = await open(t, blocked())
  await openGate(page, 'order-42')
  await submit(page, 'Show payload')

  await edit(page, '"49,90"', '4990')

  assert.match((await page.locator('del').allTextContents()).join('\n'), /^- +"total_cents": "49,90",?$/)
  assert.match((await page.locator('ins').allTextContents()).join('\n'), /^\+ +"total_cents": 4990,?$/)
  assert.deepEqual(await audited(pipeline, 'billing'), [])
  await submit(page, 'Replace and retry')
  await see(page, 'It was replaced')
  await pipeline.settle()
  assert.deepEqual(await booked(pipeline), { 'order-42': [1, 2, 3, 4, 5] })
})

test('going back from a review or from a rejected edit leads to the editor', async (t) => {
  const { page } = await open(t, blocked())
  await openGate(page, 'order-42')
  await submit(page, 'Show payload')
  await edit(page, '"49,90"', '49,90')
  await see(page, 'Not replaced')
  await edit(page, '49,90', '4990')
  await see(page, 'The new contents are valid')

  await page.goBack()
  await see(page, 'Payload and replacement')
  await page.goBack()

  await see(page, 'Validate and review')
  assert.match(await page.locator('[name=payload]').inputValue(), /"total_cents": 49,90/)
})

test('a stale tab cannot resolve a newer failure', async (t) => {
  const { pipeline, page: stale, context } = await open(t, blocked())
  await openGate(stale, 'order-42')
  const fresh = await context.newPage()
  await fresh.goto(stale.url())
  await retry(fresh, 'It may work now')
  await pipeline.settle()

  await stale.getByText('Skip this message').click()
  await stale.getByRole('form', { name: 'Skip' }).getByLabel('Reason').fill('It will never work')
  await submit(stale, 'Skip')

  await see(stale, 'has changed since this page was loaded')
  assert.deepEqual(await audited(pipeline, 'billing'), [{ by: OPERATOR, action: 'retry' }])
})

test('"Copy as command" copies a command that does what the form would', async (t) => {
  const permissions = ['clipboard-read', 'clipboard-write']
  const { scratch, pipeline, page } = await open(t, { country: 1 }, { permissions })
  await openGate(page, 'order-1000')
  const form = page.getByRole('form', { name: 'Retry' })
  const reason = `Norway's rate is "25%", not $RATE`
  await form.getByLabel('Reason').fill(reason)

  await form.getByRole('button', { name: 'Copy as command' }).click()

  await see(page, 'Copied.')
  assert.deepEqual(await audited(pipeline, 'billing'), [])
  const command = await page.evaluate(() => navigator.clipboard.readText())
  const env = { PATH: process.env.PATH, PROGRAM: resolve(pipeline.program), DATABASE_URL: pipeline.billing.url }
  await scratch.run('bash', ['-c', `outbox() { "$PROGRAM" "$@"; }; ${command}`], { ...env, USER: OPERATOR })
  await pipeline.settle()
  assert.deepEqual(await booked(pipeline), { 'order-1000': [1, 2] })
  const { rows } = await pipeline.billing.pool.query("SELECT reason FROM billing.outbox_audit WHERE action = 'retry'")
  assert.deepEqual(rows, [{ reason }])
})

test('a payload of 1 MiB is shown whole, and can be replaced', async (t) => {
  const note = 'x'.repeat(1 << 20)
  // With its other fields, it exceeds the limit of SQS.
  const messages = order('order-42', ({ payload }) => void (payload.note = note), 2)
  const { pipeline, page } = await open(t, { messages })
  await openGate(page, 'order-42')

  await submit(page, 'Show payload')

  const shown = JSON.parse(await page.locator('[name=payload]').inputValue())
  assert(shown.note === note, 'the editor has another payload')
  await edit(page, note, 'too long')
  assert.equal(await page.locator('html').evaluate((root) => root.scrollWidth - root.clientWidth), 0)
  await submit(page, 'Replace and retry')
  await pipeline.settle()
  assert.deepEqual(await booked(pipeline), { 'order-42': [1, 2] })
})
