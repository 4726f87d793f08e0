// A correct consumer on sqs-consumer: groups in parallel, each in order, and one delete per batch.
// Each setting has its own queue, and only one queue has messages at a time.
import { SQSClient } from '@aws-sdk/client-sqs'
import { Consumer } from 'sqs-consumer'
import { Ledger } from './ledger.mjs'

/** @import { Message } from '@aws-sdk/client-sqs' */

const DEDUPLICATE = `SELECT outbox_deduplicate('bench', $1, $2, $3, $4::bigint, $5) = 'new' AS is_new`

/** @type {{ concurrency: number, settings: { url: string, pollers: number }[] }} */
const { concurrency, settings } = JSON.parse(process.argv[2])
const ledger = new Ledger(concurrency)
const httpAgent = { keepAlive: true, maxSockets: Infinity }
const sqs = new SQSClient({ requestHandler: { httpAgent } })

/**
 * Returns the messages to delete: those before the first failure.
 * @param {Message[]} messages
 */
async function handleGroup(messages) {
  for (const [index, message] of messages.entries()) {
    try {
      await ledger.apply(JSON.parse(message.Body ?? ''), DEDUPLICATE, [
        message.Attributes?.MessageDeduplicationId,
        message.MessageAttributes?.['aggregate-type'].StringValue,
        message.Attributes?.MessageGroupId,
        message.MessageAttributes?.['outbox-id'].StringValue,
        JSON.stringify(message),
      ])
    } catch (error) {
      console.error(error)
      return messages.slice(0, index)
    }
  }
  return messages
}

/** @param {Message[]} messages */
async function handleMessageBatch(messages) {
  const groups = Map.groupBy(messages, (message) => message.Attributes?.MessageGroupId)
  return (await Promise.all([...groups.values()].map(handleGroup))).flat()
}

for (const { url, pollers } of settings) {
  for (let n = 0; n < pollers; n++) {
    const consumer = Consumer.create({
      sqs,
      queueUrl: url,
      batchSize: 10,
      messageAttributeNames: ['All'],
      messageSystemAttributeNames: ['All'],
      suppressFifoWarning: true,
      handleMessageBatch,
    })
    consumer.on('error', (error) => console.error(error))
    consumer.start()
  }
}
process.send?.('ready')
