// Visits every page and state, for the accessibility tests and the pictures.
import { confirm, edit, follow, navigate, plan, reach, search, see, submit, visit } from './browser.mjs'

/** At one message per second, an action on fewer gates may end before it has been looked at. */
const GATES_TO_STOP = 40

/**
 * Yields the name of each state when the page shows it.
 * @param {import('playwright-core').Page} page Not signed in.
 * @param {{ link: string, origin: string }} console
 * @param {number} headerGates The shop's gates. Unless it is 0, order-42 must be blocked in billing.
 */
export async function* tour(page, { link, origin }, headerGates) {
  const open = (/** @type {string} */ path) => visit(page, origin + path)
  await page.goto(origin)
  await see(page, 'Sign in')
  yield 'sign-in'
  await page.getByLabel('Link or token').fill(link)
  await submit(page, 'Continue')
  await see(page, headerGates ? 'shop and billing need attention' : 'Nothing is stuck')
  yield 'overview'
  await open('/causes')
  await see(page, headerGates ? 'header name' : 'Nothing is blocked.')
  yield 'causes'
  await search(page, 'order-4')
  await see(page, 'Similar aggregates')
  yield 'search-similar'
  await search(page, 'order-42')
  await see(page, 'Timeline')
  yield 'aggregate'
  await search(page, await page.locator('td[data-label=Message] .id').first().innerText())
  await see(page, 'OrderPlaced of order-42')
  yield 'search-matches'
  await follow(page, 'OrderPlaced')
  await submit(page, 'Show payload')
  await see(page, 'total_cents')
  yield 'message-sent'
  if (headerGates) {
    yield* replacement(page)
    yield* bulk(page, origin, headerGates)
    await search(page, 'order-42')
    await page.locator('form[action*="/hold?"]').first().getByLabel('Reason').fill('The customer disputes the amount')
    await submit(page, 'Hold in billing')
    await page.locator('summary', { hasText: 'Resend' }).click()
    yield 'aggregate-held'
  }
  for (const section of ['Messages', 'Holds', 'Actions', 'Audit']) {
    await navigate(page, () => page.getByRole('navigation').getByRole('link', { name: section }).click())
    yield section.toLowerCase()
  }
  await open('/message?outbox=shop&id=999999999')
  await see(page, 'Not found')
  yield 'error'
}

/** @param {import('playwright-core').Page} page */
async function* replacement(page) {
  await search(page, 'order-42')
  await follow(page, 'Open message')
  await page.getByText('Skip this message').click()
  yield 'message-gate'
  await submit(page, 'Show payload')
  yield 'editor'
  await edit(page, '"49,90"', '49,90')
  await see(page, 'Not replaced')
  yield 'editor-invalid'
  await edit(page, '49,90', '4990')
  await see(page, 'The new contents are valid')
  yield 'diff'
}

/**
 * @param {import('playwright-core').Page} page
 * @param {string} origin
 * @param {number} gates
 */
async function* bulk(page, origin, gates) {
  const openCause = async (/** @type {RegExp} */ cause) => {
    await visit(page, `${origin}/causes`)
    await follow(page, cause)
  }
  await openCause(/header name/)
  yield 'cause'
  await plan(page, { header: 'user agent', rate: 1 })
  yield 'action-unconfirmed'
  if (gates >= GATES_TO_STOP) {
    await confirm(page, gates)
    await reach(page, 'Running')
    await see(page, /about .* left/)
    yield 'action-running'
    await submit(page, 'Stop')
    await reach(page, 'Stopped')
    yield 'action-stopped'
  } else {
    await submit(page, 'Discard')
  }
  await openCause(/no tax rate/)
  await plan(page)
  await confirm(page, Number((await page.getByText(/^Type \d+ to confirm$/).innerText()).replace(/\D/g, '')))
  await reach(page, 'Done')
  yield 'action-done'
}
