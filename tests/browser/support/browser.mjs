// Starts Chromium, and does what a user does in the console.
import { chromium } from 'playwright-core'
import { chromiumPath } from './installed.mjs'

/** @typedef {import('playwright-core').Page} Page */

export const TIMEOUT_MS = 60_000
const DESKTOP = { width: 1280, height: 800 }
/** @type {Record<string, { colorScheme: 'light' | 'dark', viewport: typeof DESKTOP }>} */
const LOOKS = {
  light: { colorScheme: 'light', viewport: DESKTOP },
  dark: { colorScheme: 'dark', viewport: DESKTOP },
  phone: { colorScheme: 'light', viewport: { width: 360, height: 740 } },
}

export function launch() {
  if (!chromiumPath) throw new Error("Chromium was not found: run 'make tools', or set CHROMIUM to its path")
  return chromium.launch({
    executablePath: chromiumPath,
    // Playwright already turns off background networking. No name resolves, in case a page names a host.
    args: ['--disable-gpu', '--disable-quic', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'],
    // Its handler would exit before the databases are dropped.
    handleSIGINT: false,
  })
}

/**
 * @param {import('playwright-core').Browser} browser
 * @param {import('playwright-core').BrowserContextOptions} [options]
 */
export async function newContext(browser, options) {
  const context = await browser.newContext({ ...LOOKS.light, locale: 'en-GB', timezoneId: 'UTC', ...options })
  context.setDefaultTimeout(TIMEOUT_MS)
  return context
}

/**
 * Calls `look` with the page in light, in dark and at phone width.
 * @param {Page} page
 * @param {(name: string) => Promise<unknown>} look
 */
export async function inEachLook(page, look) {
  const set = async (/** @type {typeof LOOKS[string]} */ { colorScheme, viewport }) => {
    await page.emulateMedia({ colorScheme })
    await page.setViewportSize(viewport)
  }
  for (const [name, settings] of Object.entries(LOOKS)) {
    await set(settings)
    await look(name)
  }
  await set(LOOKS.light)
}

/**
 * Waits until the page shows this text.
 * @param {Page} page
 * @param {string | RegExp} text
 */
export async function see(page, text) {
  const main = page.getByRole('main')
  try {
    await main.getByText(text).filter({ visible: true }).first().waitFor()
  } catch (cause) {
    throw new Error(`${page.url()} does not show ${text}, but:\n${(await main.innerText()).slice(0, 2000)}`, { cause })
  }
}

/**
 * Follows a link from outside, such as an alert's, in a browser that is signed in.
 * @param {Page} page
 * @param {string} url
 */
export async function visit(page, url) {
  await page.goto(url, { waitUntil: 'commit' })
  await page.waitForURL(/\/session-/)
}

/**
 * Does something that leads to another page, and waits for that page's script.
 * @param {Page} page
 * @param {() => Promise<unknown>} action
 */
export async function navigate(page, action) {
  await Promise.all([page.waitForEvent('load'), action()])
}

/**
 * @param {Page} page
 * @param {string} name
 */
export function submit(page, name) {
  return navigate(page, () => page.getByRole('button', { name, exact: true }).click())
}

/**
 * @param {Page} page
 * @param {string | RegExp} name
 */
export function follow(page, name) {
  return navigate(page, () => page.getByRole('link', { name }).first().click())
}

/**
 * @param {Page} page
 * @param {string} query
 */
export async function search(page, query) {
  await page.getByRole('searchbox').fill(query)
  await navigate(page, () => page.keyboard.press('Enter'))
}

/**
 * Opens the message that blocks an aggregate.
 * @param {Page} page
 * @param {string} aggregate
 */
export async function openGate(page, aggregate) {
  await search(page, aggregate)
  await follow(page, 'Open message')
}

/**
 * On a gate's page, retries it.
 * @param {Page} page
 * @param {string} reason
 */
export async function retry(page, reason) {
  await page.getByRole('form', { name: 'Retry' }).getByLabel('Reason').fill(reason)
  await submit(page, 'Retry')
}

/**
 * In the payload editor, makes an edit and submits it for review.
 * @param {Page} page
 * @param {string} from
 * @param {string} to
 */
export async function edit(page, from, to) {
  const form = page.getByRole('form', { name: 'Replace' })
  const payload = form.locator('[name=payload]')
  await payload.evaluate(
    (/** @type {HTMLTextAreaElement} */ area, [from, to]) => void (area.value = area.value.replace(from, to)),
    [from, to],
  )
  await form.getByLabel('Reason').fill('The amount was sent as text')
  await submit(page, 'Validate and review')
}

/**
 * On a cause's page, fills in the bulk form and submits it for review.
 * @param {Page} page
 * @param {{ header?: string, rate?: number }} options A header to remove; otherwise it retries.
 */
export async function plan(page, { header, rate } = {}) {
  if (header) {
    await page.getByRole('radio', { name: 'Remove a header' }).check()
    await page.getByLabel('Header name').fill(header)
  }
  if (rate) await page.getByLabel('Maximum messages per second').fill(String(rate))
  await page.getByLabel('Reason').fill('The cause is fixed')
  await submit(page, 'Review')
  await page.getByLabel(/^Type \d+ to confirm$/).waitFor()
}

/**
 * @param {Page} page
 * @param {number} count
 */
export async function confirm(page, count) {
  await page.getByLabel(`Type ${count} to confirm`).fill(String(count))
  await navigate(page, () => page.keyboard.press('Enter'))
}

/**
 * Waits until an action's page shows this phase.
 * @param {Page} page
 * @param {string} phase
 */
export async function reach(page, phase) {
  await page.locator('#progress').getByText(phase, { exact: true }).waitFor()
  await page.waitForLoadState()
}
