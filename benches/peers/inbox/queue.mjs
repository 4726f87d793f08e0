// The receiving side of an SQS FIFO queue, in memory.
import { createHash, randomUUID } from 'node:crypto'

/**
 * @typedef {object} Entry A message of a SendMessageBatch request.
 * @property {string} Id
 * @property {string} MessageBody
 * @property {string} MessageGroupId
 * @property {string} MessageDeduplicationId
 * @property {Record<string, { DataType: string, StringValue: string }>} MessageAttributes
 */
/** @typedef {ReturnType<typeof stored>} Message */
/** @typedef {Message & { ReceiptHandle: string }} Delivery */
/** @typedef {{ waiting: Message[], inFlight: Set<Delivery> }} Group */

export const md5 = (/** @type {string | Buffer} */ data) => createHash('md5').update(data).digest('hex')

/** @param {string} text */
function withLength(text) {
  const bytes = Buffer.from(`0000${text}`)
  bytes.writeUInt32BE(bytes.length - 4)
  return bytes
}

/**
 * A message as `outbox run` sends it.
 * @param {number} id
 * @param {string} group
 * @param {string} body
 */
export function message(id, group, body) {
  const MessageAttributes = {
    'aggregate-type': { DataType: 'String', StringValue: 'account' },
    'created-at': { DataType: 'String', StringValue: new Date().toISOString().replace('Z', '000Z') },
    'event-type': { DataType: 'String', StringValue: 'Booked' },
    'outbox-id': { DataType: 'Number', StringValue: String(id) },
  }
  const entry = { MessageBody: body, MessageGroupId: group, MessageDeduplicationId: `bench-${id}`, MessageAttributes }
  return stored(entry, id)
}

/**
 * What a receiver gets of a message that was sent.
 * @param {Omit<Entry, 'Id'>} entry
 * @param {number} sequence
 */
export function stored({ MessageBody, MessageGroupId, MessageDeduplicationId, MessageAttributes = {} }, sequence) {
  // The checksum covers the attributes in the order of their names.
  const attributes = Object.entries(MessageAttributes).toSorted(([one], [other]) => (one < other ? -1 : 1))
  const encoded = attributes.flatMap(([name, value]) => [
    withLength(name),
    withLength(value.DataType),
    Buffer.of(1),
    withLength(value.StringValue),
  ])
  return {
    MessageId: randomUUID(),
    Body: MessageBody,
    MD5OfBody: md5(MessageBody),
    MessageAttributes,
    MD5OfMessageAttributes: md5(Buffer.concat(encoded)),
    Attributes: {
      MessageGroupId,
      MessageDeduplicationId,
      SequenceNumber: String(10n ** 19n + BigInt(sequence)),
      SentTimestamp: String(Date.now()),
    },
  }
}

export class Queue {
  /** Messages that are not deleted. */
  size = 0
  /** @type {Map<string, Group>} */
  #groups = new Map()
  /** @type {Set<Group>} Groups with messages waiting and none in flight. */
  #ready = new Set()
  /** @type {Map<string, { group: Group, delivery: Delivery }>} */
  #receipts = new Map()
  /** @type {Set<() => void>} */
  #polls = new Set()

  /** @param {Message[]} messages */
  send(messages) {
    for (const message of messages) {
      const name = message.Attributes.MessageGroupId
      /** @type {Group} */
      const group = this.#groups.get(name) ?? { waiting: [], inFlight: new Set() }
      this.#groups.set(name, group)
      group.waiting.push(message)
      this.#offer(group)
    }
    this.size += messages.length
    this.#wake()
  }

  /**
   * A long poll: it returns as soon as there is a message.
   * @returns {Promise<Delivery[]>}
   */
  receive({ MaxNumberOfMessages = 1, WaitTimeSeconds = 0, VisibilityTimeout = 30 }) {
    return new Promise((resolve) => {
      const respond = () => {
        clearTimeout(timer)
        this.#polls.delete(respond)
        const batch = this.#take(MaxNumberOfMessages)
        setTimeout(() => this.#expire(batch), VisibilityTimeout * 1000).unref()
        resolve(batch)
      }
      const timer = setTimeout(respond, WaitTimeSeconds * 1000).unref()
      this.#polls.add(respond)
      this.#wake()
    })
  }

  /** @param {{ Id: string, ReceiptHandle: string }[]} entries */
  delete(entries) {
    const Successful = []
    const Failed = []
    for (const { Id, ReceiptHandle } of entries) {
      const group = this.#settle(ReceiptHandle)
      if (group) {
        this.#offer(group)
        Successful.push({ Id })
      } else {
        Failed.push({ Id, Code: 'ReceiptHandleIsInvalid', SenderFault: true })
      }
    }
    this.size -= Successful.length
    this.#wake()
    return { Successful, Failed }
  }

  /**
   * Takes as many messages of one group as possible, then fills up from other groups.
   * @param {number} limit
   */
  #take(limit) {
    /** @type {Delivery[]} */
    const batch = []
    for (const group of this.#ready) {
      if (batch.length === limit) break
      this.#ready.delete(group)
      for (const message of group.waiting.splice(0, limit - batch.length)) {
        const delivery = { ...message, ReceiptHandle: randomUUID() }
        group.inFlight.add(delivery)
        this.#receipts.set(delivery.ReceiptHandle, { group, delivery })
        batch.push(delivery)
      }
    }
    return batch
  }

  /** @param {Delivery[]} batch */
  #expire(batch) {
    for (const delivery of batch.toReversed()) {
      const group = this.#settle(delivery.ReceiptHandle)
      if (!group) continue
      group.waiting.unshift(delivery)
      this.#offer(group)
    }
    this.#wake()
  }

  /**
   * Ends a delivery. Returns its group if it was still in flight.
   * @param {string} handle
   */
  #settle(handle) {
    const receipt = this.#receipts.get(handle)
    this.#receipts.delete(handle)
    receipt?.group.inFlight.delete(receipt.delivery)
    return receipt?.group
  }

  /** @param {Group} group */
  #offer(group) {
    if (group.waiting.length && !group.inFlight.size) this.#ready.add(group)
  }

  #wake() {
    for (const respond of this.#polls) {
      if (!this.#ready.size) break
      respond()
    }
  }
}
