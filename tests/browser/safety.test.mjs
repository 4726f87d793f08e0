import assert from 'node:assert/strict'
import { test } from 'node:test'
import { order } from '../../examples/console/orders.mjs'
import { edit, follow, openGate, retry, search, see, submit } from './support/browser.mjs'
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

  assert.match((await request.headerValue('cookie')) ?? '', /outbox_console_/)
  assert.equal((await request.response())?.status(), 403)
  await see(page, 'nothing was changed')
  assert.deepEqual(await audited(pipeline, 'billing'), [])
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
  await page.goto(`${origin}/causes`)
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
  await page.locator('form[action^="/hold"]').first().getByLabel('Reason').fill(`hold${MARKUP}`)
  await submit(page, 'Hold in billing')
  await shows('id', 'event', 'country', 'hold')
  await page.goto(`${origin}/holds?outbox=billing`)
  await shows('id', 'hold')
  await page.goto(`${origin}/audit?outbox=billing`)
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
