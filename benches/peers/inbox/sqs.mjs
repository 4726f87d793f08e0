// Serves queues over the JSON protocol of SQS, 20 ms away.
import { once } from 'node:events'
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { Queue } from './queue.mjs'

const ONE_WAY_MS = 10

/** @type {Record<string, (queue: Queue, input: any) => Promise<object>>} */
const ACTIONS = {
  'AmazonSQS.ReceiveMessage': async (queue, input) => ({ Messages: await queue.receive(input) }),
  'AmazonSQS.DeleteMessageBatch': async (queue, input) => queue.delete(input.Entries),
  'AmazonSQS.GetQueueAttributes': async () => ({
    Attributes: { FifoQueue: 'true', MessageRetentionPeriod: '1209600' },
  }),
}

/** @type {Map<string, Queue>} */
const queues = new Map()

const server = createServer({ keepAliveTimeout: 0 }, async (request, response) => {
  /** @type {any} */
  const input = await json(request).catch(() => ({}))
  const queue = queues.get(input.QueueUrl)
  const action = ACTIONS[String(request.headers['x-amz-target'])]
  await sleep(ONE_WAY_MS)
  const output = queue && (await action?.(queue, input))
  await sleep(ONE_WAY_MS)
  response.statusCode = output ? 200 : 400
  response.setHeader('Content-Type', 'application/x-amz-json-1.0')
  response.end(JSON.stringify(output ?? { __type: 'com.amazonaws.sqs#UnsupportedOperation' }))
})
await once(server.listen(0, '127.0.0.1').unref(), 'listening')

const { port } = /** @type {import('node:net').AddressInfo} */ (server.address())
export const endpoint = `http://127.0.0.1:${port}`

export function createQueue() {
  const url = `${endpoint}/000000000000/bench-${queues.size}.fifo`
  const queue = new Queue()
  queues.set(url, queue)
  return { url, queue }
}
