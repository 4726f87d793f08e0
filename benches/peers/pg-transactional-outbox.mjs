// @ts-check
// pg-transactional-outbox: the polling listener, whose messages are in order per `segment`. Its other listener needs a
// server with `wal_level = logical`, and one process alone.
import { randomUUID } from 'node:crypto'
import pg from 'pg'
import { DatabaseSetup, getDisabledLogger, initializePollingMessageListener } from 'pg-transactional-outbox'
import { send } from './queue.mjs'
import { setting } from './setting.mjs'

const NAMES = { outboxOrInbox: /** @type {const} */ ('outbox'), schema: 'public', table: 'outbox_messages' }
const FUNCTION = 'next_outbox_messages'

/** @type {import('./peer.js').Peer['setUp']} */
export async function setUp(url) {
  const client = new pg.Client(url)
  await client.connect()
  const names = { ...NAMES, database: client.database ?? '', listenerRole: client.user ?? '', nextMessagesName: FUNCTION }
  await client.query(DatabaseSetup.dropAndCreateTable(names))
  await client.query(DatabaseSetup.createPollingFunction(names))
  await client.query(DatabaseSetup.setupPollingIndexes(names))
  await client.end()
}

/** @type {import('./peer.js').Peer['add']} */
export async function add(client, messages) {
  // as its `initializeMessageStorage` writes them, but all in one statement
  await client.query(
    `INSERT INTO outbox_messages (id, aggregate_type, aggregate_id, message_type, segment, payload, locked_until)
     SELECT id, 'order', aggregate, 'order_placed', aggregate, payload,
            CASE WHEN "isLater" THEN now() + interval '1 hour' ELSE to_timestamp(0) END
     FROM json_to_recordset($1) AS message (n bigint, id uuid, aggregate text, payload jsonb, "isLater" boolean)
     ORDER BY n`,
    [JSON.stringify(messages.map((message) => ({ id: randomUUID(), ...message })))],
  )
}

/** @type {import('./peer.js').Peer['fail']} */
export async function fail(client, aggregates) {
  await client.query('UPDATE outbox_messages SET abandoned_at = now() WHERE aggregate_id = ANY ($1)', [aggregates])
}

/** @type {NonNullable<import('./peer.js').Peer['run']>} */
export async function run(url) {
  initializePollingMessageListener(
    {
      outboxOrInbox: 'outbox',
      dbListenerConfig: { connectionString: url },
      settings: {
        dbSchema: NAMES.schema,
        dbTable: NAMES.table,
        enableMaxAttemptsProtection: false,
        enablePoisonousMessageProtection: false,
        nextMessagesBatchSize: setting('batch'),
        nextMessagesFunctionName: FUNCTION,
        nextMessagesPollingIntervalInMs: setting('poll'),
      },
    },
    { handle: ({ id, aggregateId, payload }) => send([{ id, aggregate: aggregateId, payload }]) },
    getDisabledLogger(),
  )
}
