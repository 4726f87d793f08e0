// The cost of a message from its first write to its last vacuum, and that of an idle outbox.
import { subscribe } from 'node:diagnostics_channel'
import { setTimeout as sleep } from 'node:timers/promises'
import { createSink } from '../inbox/sqs.mjs'
import { Program, failure, settle } from './program.mjs'
import { backendTime } from './server.mjs'
import { SCHEMA, inbox, messages, outbox } from './workload.mjs'

/** @import { Client } from 'pg' */
/** @import { Server } from './server.mjs' */
/** @typedef {Record<string, number>} Figures */
/**
 * @typedef {object} Scenario
 * @property {number} count Messages per round.
 * @property {number} [rate] Messages per second. Without it, they are a backlog.
 * @property {number} [history] Done messages that the tables start with.
 * @property {number} [perAggregate] Messages of each aggregate, also in the history. By default one.
 * @property {boolean} [isOrdered] Whether aggregate ids ascend.
 * @property {boolean} [isCompressed] Whether `wal_compression` has the server's best method.
 */

const ROUNDS = 3
const APPLICATION_CONNECTIONS = 8
const VACUUM = `VACUUM (INDEX_CLEANUP ON, TRUNCATE OFF, PARALLEL 0) outbox, outbox_guard,
  outbox_received, outbox_received_traits, outbox_applied, outbox_applied_last`
const INDEX_SIZE = `SELECT sum(pg_indexes_size(relid)) FROM pg_stat_user_tables`
const CONNECTIONS = `SELECT count(*) FROM pg_stat_activity
  WHERE datname = current_database() AND application_name <> 'sizing'`

/** @type {Figures} */
const requests = { SendMessageBatch: 0, ReceiveMessage: 0, DeleteMessageBatch: 0 }
subscribe('http.server.request.start', (/** @type {any} */ { request }) => {
  const action = String(request.headers['x-amz-target']).replace('AmazonSQS.', '')
  if (action in requests) requests[action]++
})

/**
 * @param {Client} client
 * @param {string} sql
 */
const number = async (client, sql) => Number(Object.values((await client.query(sql)).rows[0])[0])

/**
 * @param {Client} client
 * @param {string[]} tables
 */
const size = (client, ...tables) =>
  number(client, `SELECT ${tables.map((name) => `pg_total_relation_size('${name}')`).join(' + ')}`)

/**
 * @param {Client} client
 * @param {boolean} isOn
 */
async function compress(client, isOn = false) {
  const { rows } = await client.query(`SELECT enumvals FROM pg_settings WHERE name = 'wal_compression'`)
  const method = isOn ? ['zstd', 'lz4', 'pglz'].find((name) => rows[0].enumvals.includes(name)) : 'off'
  if (isOn) console.log(`\nwal_compression = ${method}`)
  await client.query(`ALTER SYSTEM SET wal_compression = ${method}`)
  await client.query('SELECT pg_reload_conf()')
}

/**
 * Done messages without payloads: only their indexes matter.
 * @param {'outbox' | 'inbox'} side
 * @param {Scenario} scenario
 */
function history(side, { history = 0, isOrdered, perAggregate = 1 }) {
  const key = `(n / ${perAggregate})`
  const aggregate = isOrdered ? `lpad(to_hex(${key}), 32, '0')` : `md5(${key}::text)`
  // Sorted by id, because an index that is filled in key order would be denser than a real one.
  const eachAggregate = 'FROM outbox GROUP BY aggregate_id ORDER BY max(id)'
  const records = {
    outbox: `INSERT INTO outbox_guard (aggregate_id) SELECT aggregate_id ${eachAggregate} ON CONFLICT DO NOTHING`,
    inbox: `
      INSERT INTO outbox_received (message_id, outbox_id, source, producer_id, aggregate_id)
      SELECT id, id, 'bench', id, aggregate_id FROM outbox;
      INSERT INTO outbox_received_traits (message_id, body_hash, is_foreign)
      SELECT id, hashtextextended(aggregate_id, 0), false FROM outbox;
      INSERT INTO outbox_applied (message_id, revision, aggregate_id)
      SELECT id, 0, aggregate_id FROM outbox;
      INSERT INTO outbox_applied_last SELECT aggregate_id, max(id) ${eachAggregate}`,
  }
  return `
    SET LOCAL session_replication_role = replica;
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, done_at)
    SELECT 'order', ${aggregate}::uuid, 'Old', '{}', 'done', now()
    FROM generate_series(1, ${history}) AS n;
    ${records[side]}`
}

/**
 * Makes the first messages after an id, and their records, old enough to be purged.
 * @param {number} id
 * @param {number} count
 */
const age = (id, count) => `
  WITH aged AS (
    UPDATE outbox SET done_at = done_at - interval '60 days'
    WHERE id IN (SELECT id FROM outbox WHERE id > ${id} ORDER BY id LIMIT ${count}) RETURNING id
  ), received AS (
    UPDATE outbox_received SET received_at = received_at - interval '60 days'
    WHERE message_id IN (SELECT id FROM aged)
  )
  UPDATE outbox_applied SET applied_at = applied_at - interval '60 days'
  WHERE message_id IN (SELECT id FROM aged)`

/**
 * Returns a function that measures a step and the checkpoint that writes its pages.
 * @param {Server} server
 * @param {Client} admin
 * @param {Program} program
 * @param {number[]} backends The application's.
 */
function meter(server, admin, program, backends) {
  /** @returns {Figures} */
  const read = () => ({
    postgres: server.cpu(),
    application: backendTime(backends),
    program: program.cpu(),
    ...requests,
  })
  return async (/** @type {() => Promise<unknown>} */ step) => {
    failure.signal.throwIfAborted()
    await admin.query('CHECKPOINT')
    const position = await server.walPosition(admin)
    const before = read()
    const start = performance.now()
    await step()
    const seconds = (performance.now() - start) / 1000
    await admin.query('CHECKPOINT')
    const used = Object.entries(read()).map(([key, value]) => [key, value - before[key]])
    const wal = await server.wal(position, await server.walPosition(admin))
    return /** @type {Figures} */ ({ ...Object.fromEntries(used), ...wal, seconds })
  }
}

/**
 * The figures of each round, per message.
 * @param {Server} server
 * @param {string} path
 * @param {'outbox' | 'inbox'} side
 * @param {Scenario} scenario
 * @returns {Promise<Figures[]>}
 */
export async function life(server, path, side, scenario) {
  const { count, rate, isOrdered = false, perAggregate = 1 } = scenario
  const url = await server.createDatabase()
  const program = new Program(path, url, SCHEMA)
  try {
    await program.run('migrate', ...(side === 'inbox' ? ['--inbox'] : []))
    const admin = await server.connect(url)
    await admin.query(`SET search_path = ${SCHEMA}`)
    await compress(admin, scenario.isCompressed)
    await admin.query(history(side, scenario))
    const lastOfHistory = await number(admin, 'SELECT coalesce(max(id), 0) FROM outbox')
    const connecting = Array.from({ length: APPLICATION_CONNECTIONS }, () => server.connect(url))
    const clients = await Promise.all(connecting)
    const pids = await Promise.all(clients.map((one) => number(one, 'SELECT pg_backend_pid()')))
    const measure = meter(server, admin, program, pids)
    const send = await { outbox, inbox }[side](program, clients)
    const deliver = async (/** @type {number} */ count) => {
      await send(messages(count, isOrdered, perAggregate), rate)
      const unfinished = `SELECT count(*) FROM outbox WHERE status IN ('pending', 'processing')`
      await settle('unfinished messages', () => number(admin, unfinished))
    }
    const sizes = async () => [
      await size(admin, 'outbox', 'outbox_guard'),
      await size(admin, 'outbox_received', 'outbox_received_traits', 'outbox_applied', 'outbox_applied_last'),
      await number(admin, INDEX_SIZE),
    ]

    // A first round warms up, and leaves the free space that vacuum keeps in a table.
    await deliver(count)
    await admin.query('VACUUM (ANALYZE, TRUNCATE OFF)')
    const deliveries = []
    for (let round = 0; round < ROUNDS; round++) {
      const before = await sizes()
      const delivery = await measure(() => deliver(count))
      const connections = await number(admin, CONNECTIONS)
      const vacuum = await measure(() => admin.query(VACUUM))
      const growth = (await sizes()).map((bytes, n) => bytes - before[n])
      deliveries.push({ delivery, vacuum, connections, growth })
    }
    await program.stop()

    const rounds = []
    for (const { delivery, vacuum, connections, growth } of deliveries) {
      await admin.query(age(lastOfHistory, count))
      await admin.query(VACUUM)
      const rows = () => number(admin, 'SELECT count(*) FROM outbox')
      const [rowsBefore, marksBefore] = [await rows(), await size(admin, 'outbox_received_expired')]
      const purge = await measure(() => program.run('purge', '--older-than=1d'))
      const lastVacuum = await measure(() => admin.query(VACUUM))
      const purged = rowsBefore - (await rows())
      if (purged !== count) throw new Error(`${purged} of ${count} messages were purged`)
      const steps = [delivery, vacuum, purge, lastVacuum]
      const total = (/** @type {string} */ key) => steps.reduce((sum, step) => sum + step[key], 0)
      const figures = Object.entries({
        'application µs': delivery.application,
        'dispatch µs': delivery.postgres - delivery.application,
        'purge µs': purge.postgres,
        'vacuum µs': vacuum.postgres + lastVacuum.postgres,
        'PostgreSQL µs': total('postgres'),
        'program µs': delivery.program,
        'WAL records B': total('records'),
        'WAL images B': total('images'),
        'WAL B': total('records') + total('images'),
        'stored B': growth[0],
        'id records B': growth[1],
        'indexes of both B': growth[2],
        'permanent B': (await size(admin, 'outbox_received_expired')) - marksBefore,
        sends: delivery.SendMessageBatch,
        receives: delivery.ReceiveMessage,
        deletes: delivery.DeleteMessageBatch,
      }).map(([key, value]) => [key, value / count])
      const perSecond = count / delivery.seconds
      rounds.push({ ...Object.fromEntries(figures), connections, 'per second': perSecond })
    }
    return rounds
  } finally {
    await program.stop()
    await server.disconnect()
  }
}

/**
 * The figures of each round, per outbox, with one dispatcher for each schema of one database.
 * @param {Server} server
 * @param {string} path
 * @param {number} tenants
 * @param {number} seconds Of one round.
 * @returns {Promise<Figures[]>}
 */
export async function idle(server, path, tenants, seconds) {
  const url = await server.createDatabase()
  const programs = Array.from({ length: tenants }, (_, n) => new Program(path, url, `tenant_${n}`))
  try {
    const admin = await server.connect(url)
    let arrived = 0
    const queue = createSink(() => arrived++)
    for (const [n, program] of programs.entries()) {
      await program.run('migrate', '--another')
      await admin.query(`SELECT tenant_${n}.outbox_enqueue('order', 'first', 'OrderPaid', '{}')`)
      program.start('run', `--queue-url=${queue}`)
      await settle('dispatchers that have not sent', () => n + 1 - arrived)
    }
    const read = () => [server.cpu(), programs.reduce((sum, program) => sum + program.cpu(), 0)]
    const wait = () => sleep(seconds * 1000, undefined, { signal: failure.signal })
    await wait()
    const rounds = []
    for (let round = 0; round < ROUNDS; round++) {
      const position = await server.walPosition(admin)
      const before = read()
      await wait()
      const [postgres, program] = read().map((time, n) => (time - before[n]) / 1000)
      const { records } = await server.wal(position, await server.walPosition(admin))
      rounds.push({
        'PostgreSQL millicores': postgres / seconds / tenants,
        'program millicores': program / seconds / tenants,
        'WAL records B/s': records / seconds / tenants,
        connections: (await number(admin, CONNECTIONS)) / tenants,
      })
    }
    return rounds
  } finally {
    await Promise.all(programs.map((program) => program.stop()))
    await server.disconnect()
  }
}
