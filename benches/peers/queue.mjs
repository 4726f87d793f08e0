// @ts-check
// Sends to the queue, as the documentation of the AWS SDK shows it.
import { SendMessageBatchCommand, SQSClient } from '@aws-sdk/client-sqs'

const client = new SQSClient({ requestHandler: { httpAgent: { keepAlive: true, maxSockets: 100 } } })

/**
 * Sends up to 10 messages in one request, and fails if the queue refuses one.
 * @param {{ id: string, aggregate: string, payload: unknown }[]} messages
 */
async function send(messages) {
  const sent = await client.send(
    new SendMessageBatchCommand({
      QueueUrl: process.env.QUEUE_URL,
      Entries: messages.map(({ id, aggregate, payload }, place) => ({
        Id: String(place),
        MessageGroupId: aggregate,
        MessageDeduplicationId: id,
        MessageBody: JSON.stringify(payload),
      })),
    }),
  )
  if (sent.Failed?.length) throw new Error(`the queue refused ${sent.Failed.length} messages: ${sent.Failed[0].Message}`)
}

/**
 * Sends any number of messages, each of another aggregate, in requests of 10 that are under way together.
 * @param {{ id: string, aggregate: string, payload: unknown }[]} messages
 */
export async function sendAll(messages) {
  const requests = []
  for (let from = 0; from < messages.length; from += 10) requests.push(send(messages.slice(from, from + 10)))
  await Promise.all(requests)
}
