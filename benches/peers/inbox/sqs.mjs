// Serves queues over the JSON protocol of SQS, 20 ms away.
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { Queue, md5, stored } from './queue.mjs'

/** @import { Entry } from './queue.mjs' */

const ONE_WAY_MS = 10

/** @typedef {Record<string, (input: any) => Promise<object>>} Actions */

/** @type {Actions} */
const COMMON = {
  'AmazonSQS.GetQueueAttributes': async () => ({
    Attributes: { FifoQueue: 'true', MessageRetentionPeriod: '1209600' },
  }),
}

/** @type {Map<string, Actions>} */
const queues = new Map()

const server = createServer({ keepAliveTimeout: 0 }, async (request, response) => {
  /** @type {any} */
  const input = await json(request).catch(() => ({}))
  const action = queues.get(input.QueueUrl)?.[String(request.headers['x-amz-target'])]
  await sleep(ONE_WAY_MS)
  const output = await action?.(input)
  await sleep(ONE_WAY_MS)
  response.statusCode = output ? 200 : 400
  response.setHeader('Content-Type', 'application/x-amz-json-1.0')
  response.end(JSON.stringify(output ?? { __type: 'com.amazonaws.sqs#UnsupportedOperation' }))
})
await once(server.listen(0, '127.0.0.1').unref(), 'listening')

const { port } = /** @type {import('node:net').AddressInfo} */ (server.address())
export const endpoint = `http://127.0.0.1:${port}`

/** @param {Actions} actions */
function serve(actions) {
  const url = `${endpoint}/000000000000/bench-${queues.size}.fifo`
  queues.set(url, { ...COMMON, ...actions })
  return url
}

/** A queue to receive from. Its messages come from `queue.send`, or from requests to its URL. */
export function createQueue() {
  const queue = new Queue()
  let sent = 0
  const url = serve({
    ...sending((entries) => queue.send(entries.map((entry) => stored(entry, ++sent)))),
    'AmazonSQS.ReceiveMessage': async (input) => ({ Messages: await queue.receive(input) }),
    'AmazonSQS.DeleteMessageBatch': async (input) => queue.delete(input.Entries),
  })
  return { url, queue }
}

/**
 * Returns the URL of a queue to send to. It stores nothing.
 * @param {(entry: Entry) => void} onAccepted
 */
export const createSink = (onAccepted) => serve(sending((entries) => entries.forEach((entry) => onAccepted(entry))))

/**
 * @param {(entries: Entry[]) => void} onAccepted
 * @returns {Actions}
 */
function sending(onAccepted) {
  let sequence = 10n ** 19n
  const confirm = (/** @type {Entry} */ entry) => ({
    Id: entry.Id,
    MessageId: randomUUID(),
    MD5OfMessageBody: md5(entry.MessageBody),
    SequenceNumber: String(++sequence),
  })
  return {
    'AmazonSQS.SendMessageBatch': async ({ Entries }) => {
      if (!Entries[0].MessageGroupId) {
        // The permission check at startup.
        const failure = { Id: Entries[0].Id, Code: 'MissingParameter', SenderFault: true }
        return { Successful: [], Failed: [failure] }
      }
      onAccepted(Entries)
      return { Successful: Entries.map(confirm), Failed: [] }
    },
  }
}
