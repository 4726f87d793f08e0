import assert from 'node:assert/strict'
import { request } from 'node:http'
import { test } from 'node:test'
import { openGate, retry, see, submit } from './support/browser.mjs'
import { OPERATOR, audited, open } from './support/fixture.mjs'

/**
 * Opens a gate through a proxy that sets `Referrer-Policy: no-referrer` on every response.
 * @param {import('node:test').TestContext} t
 */
async function atGate(t) {
  const fixture = await open(t, { country: 1 })
  const front = await fixture.scratch.serve((incoming, outgoing) => {
    const { method, headers, url } = incoming
    const forwarded = request(fixture.origin + url, { method, headers }, (response) => {
      outgoing.writeHead(response.statusCode ?? 502, { ...response.headers, 'referrer-policy': 'no-referrer' })
      response.pipe(outgoing)
    })
    incoming.pipe(forwarded.on('error', () => outgoing.destroy()))
  })
  await fixture.page.goto(front + new URL(fixture.page.url()).pathname)
  await openGate(fixture.page, 'order-1000')
  return { ...fixture, front }
}

test('forms work behind a proxy that sets no-referrer', async (t) => {
  const { pipeline, page } = await atGate(t)

  await retry(page, 'The rate was added')

  assert.deepEqual(await audited(pipeline, 'billing'), [{ by: OPERATOR, action: 'retry' }])
})

test('a foreign form with no-referrer changes nothing', async (t) => {
  const { scratch, pipeline, page, front } = await atGate(t)
  const action = await page.getByRole('form', { name: 'Retry' }).getAttribute('action')
  const other = await scratch.serve((_, response) => {
    response.writeHead(200, { 'Content-Type': 'text/html', 'Referrer-Policy': 'no-referrer' }).end(`
      <form method="post" action="${front}${action}">
        <input name="action" value="skip"><input name="reason" value="foreign"><button>Send</button>
      </form>`)
  })
  await page.goto(other)

  const [posted] = await Promise.all([page.waitForRequest((it) => it.method() === 'POST'), submit(page, 'Send')])

  assert.equal(await posted.headerValue('origin'), 'null')
  await see(page, 'nothing was changed')
  assert.deepEqual(await audited(pipeline, 'billing'), [])
})
