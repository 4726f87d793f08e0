import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { order } from '../../examples/console/orders.mjs'
import { edit, follow, navigate, openGate, retry, search, see, submit, visit } from './support/browser.mjs'
import { audited, open } from './support/fixture.mjs'

/** Without spaces, which SQS rejects in an aggregate id. */
const MARKUP = `"'></textarea></title><img/src=x/onerror=alert(1)><u/class=injected>`

test('a form posted from another origin changes nothing', async (t) => {
  const { scratch, pipeline, page, origin } = await open(t, { country: 1 })
  await openGate(page, 'order-1000')
  const action = await page.getByRole('form', { name: 'Retry' }).getAttribute('action')
  // Another port is the same site, so the browser sends the console's cookie along.
  const other = await scratch.serve((_, response) => {
    response.setHeader('Content-Type', 'text/html').end(`
      <form method="post" action="${origin}${action}">
        <input name="action" value="skip"><input name="reason" value="foreign"><button>Send</button>
      </form>`)
  })
  await page.goto(other)

  const [request] = await Promise.all([page.waitForRequest((it) => it.method() === 'POST'), submit(page, 'Send')])

  assert.match((await request.headerValue('cookie')) ?? '', /outbox_console=/)
  assert.equal((await request.response())?.status(), 403)
  await see(page, 'nothing was changed')
  assert.deepEqual(await audited(pipeline, 'billing'), [])
})

test('another service of the host does not get the cookie', async (t) => {
  const { scratch, page } = await open(t, {})
  const other = await scratch.serve(({ headers }, response) => void response.end(`cookie: ${headers.cookie}`))

  const response = await page.goto(`${other}/causes`)

  assert.equal(await response?.text(), 'cookie: undefined')
})

test('a double click acts once, and shows what it did', async (t) => {
  const { pipeline, page } = await open(t, { country: 1 })
  /**
   * @param {import('playwright-core').Locator} form
   * @param {string} name
   */
  const doubleClick = async (form, name) => {
    await form.evaluate((it) => it.closest('details')?.setAttribute('open', ''))
    await form.getByLabel('Reason').fill('Twice')
    // The first response is held back until both clicks have happened.
    const click = (/** @type {HTMLElement} */ button) => {
      button.click()
      setTimeout(() => button.click(), 100)
    }
    const slowly = async (/** @type {import('playwright-core').Route} */ route) => {
      const response = await route.fetch({ maxRedirects: 0 })
      await sleep(500)
      await route.fulfill({ response }).catch(() => {})
    }
    await page.route(/\/(resolve|hold|unhold)\?/, slowly)
    await navigate(page, () => form.getByRole('button', { name, exact: true }).evaluate(click))
    await page.unrouteAll()
  }

  await openGate(page, 'order-1000')
  await doubleClick(page.getByRole('form', { name: 'Retry' }), 'Retry')
  await see(page, 'It was retried')
  await search(page, 'order-1000')
  await doubleClick(page.locator('form[action*="/hold?outbox=billing"]'), 'Hold in billing')
  await doubleClick(page.locator('form[action*="/unhold?"]'), 'Release the hold')
  await see(page, 'Timeline')

  assert.deepEqual((await audited(pipeline, 'billing')).map(({ action }) => action), ['retry'])
})

test('a form whose request was cancelled can be submitted again at once', async (t) => {
  const { pipeline, page, context } = await open(t, { country: 1 })
  await openGate(page, 'order-1000')
  const form = page.getByRole('form', { name: 'Retry' })
  await form.getByLabel('Reason').fill('The rate was added')
  const browser = await context.newCDPSession(page)
  // The first request never reaches the console. The user presses the browser's Stop button.
  await page.route(/\/resolve\?/, () => browser.send('Page.stopLoading'), { times: 1 })
  const button = form.getByRole('button', { name: 'Retry', exact: true })
  await Promise.all([page.waitForEvent('requestfailed'), button.click()])

  await submit(page, 'Retry')

  await see(page, 'It was retried')
  assert.deepEqual((await audited(pipeline, 'billing')).map(({ action }) => action), ['retry'])
})

test('markup in ids, payloads, errors and reasons stays text', async (t) => {
  const id = `id${MARKUP}`
  // The handler quotes an unknown country in its error.
  const messages = order(id, ({ payload }) => void (payload.country = `country${MARKUP}`), 2)
  messages[0].event_type = `event${MARKUP}`
  const { pipeline, page, origin } = await open(t, { messages })
  const shows = async (/** @type {string[]} */ ...prefixes) => {
    for (const prefix of prefixes) await see(page, prefix + MARKUP)
    assert.equal(await page.locator('.injected, main img').count(), 0, page.url())
  }

  await search(page, `query${MARKUP}`)
  await shows('query')
  await visit(page, `${origin}/causes`)
  await shows('event')
  await follow(page, /no tax rate/)
  await shows('id', 'event', 'country')
  await openGate(page, id)
  await retry(page, `reason${MARKUP}`)
  await pipeline.settle()
  await page.reload()
  await shows('id', 'event', 'country', 'reason')
  await submit(page, 'Show payload')
  assert.equal(JSON.parse(await page.locator('[name=payload]').inputValue()).country, `country${MARKUP}`)
  await edit(page, 'EUR', 'USD')
  await see(page, '<u/class=injected>')
  await shows()
  await search(page, id)
  await page.locator('form[action*="/hold?"]').first().getByLabel('Reason').fill(`hold${MARKUP}`)
  await submit(page, 'Hold in billing')
  await shows('id', 'event', 'country', 'hold')
  await visit(page, `${origin}/holds?outbox=billing`)
  await shows('id', 'hold')
  await visit(page, `${origin}/audit?outbox=billing`)
  await shows('id', 'reason')
})

test('the policy blocks an inline script, and these tests notice that', async (t) => {
  const { scratch, page, problems } = await open(t, {})

  await page.evaluate(() => {
    document.body.append(Object.assign(document.createElement('script'), { text: "document.title = 'ran'" }))
  })

  await scratch.until('the violation', () => problems.length)
  assert.match(problems.splice(0).join(), /^policy violation/)
  assert.notEqual(await page.title(), 'ran')
})
