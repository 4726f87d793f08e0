// `make bench-inbox`: the inbox beside sqs-consumer, with a 20 ms queue and a 10 ms handler.
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { finish, knownMiss, percentile, record } from './report.mjs'
import { Rig } from './rig.mjs'
import { gate, latencies, rate } from './round.mjs'

/** @import { Contender } from './rig.mjs' */

const QUICK = !['', '0'].includes(process.env.QUICK ?? '')
const ROUNDS = QUICK ? 3 : 5
const ROUND_SECONDS = QUICK ? 1.5 : 8
/** An older `outbox`, which the part `apply` also compares with. */
const BASELINE = process.env.BASELINE_PROGRAM

const median = (/** @type {number[]} */ values) => percentile(values, 50)

/**
 * The median of the ratios within each round.
 * @param {number[]} ours
 * @param {number[]} theirs
 */
const ratio = (ours, theirs) => median(ours.map((value, round) => value / theirs[round]))

/**
 * Returns each contender's results. Every other round runs in reverse, to cancel drift.
 * @template T
 * @param {Contender[]} contenders
 * @param {(contender: Contender, index: number) => Promise<T>} measure
 */
async function interleave(contenders, measure) {
  /** @type {T[][]} */
  const results = contenders.map(() => [])
  const order = [...contenders.keys()]
  for (let round = 0; round < ROUNDS; round++) {
    for (const index of order) results[index].push(await measure(contenders[index], index))
    order.reverse()
  }
  return results
}

/**
 * Each backlog is sized by the contender's previous rate, so all rounds last about equally long.
 * @param {string} scenario
 * @param {Contender[]} contenders
 * @param {number} [aggregates] By default, as many as possible.
 */
async function rates(scenario, contenders, aggregates) {
  /** @type {number[]} */
  const previous = []
  for (const contender of contenders) {
    // Warm-up: connections first, then plans and compiled code.
    const cold = await rate(contender, 100, aggregates)
    previous.push(await rate(contender, cold * (QUICK ? 1 : ROUND_SECONDS), aggregates))
  }
  const results = await interleave(contenders, async (contender, index) => {
    previous[index] = await rate(contender, previous[index] * ROUND_SECONDS, aggregates)
    return previous[index]
  })
  for (const [index, { name }] of contenders.entries()) {
    record(`${scenario}, ${name}`, 'rate', median(results[index]), 'messages/s')
    console.log(`  rounds: ${results[index].map(Math.round).join(', ')}`)
  }
  return results
}

/**
 * @param {Rig} rig
 * @param {number} concurrency
 */
async function throughput(rig, concurrency) {
  // A poller has 10 messages in flight. The usual setting has as many as there are handlers.
  const pollers = [1, 4, 8, 16].map((factor) => (factor * concurrency) / 10)
  const contenders = [await rig.inbox(concurrency), ...(await rig.consumers(concurrency, pollers))]
  const scenario = `concurrency ${concurrency}`
  const [inbox, ...peers] = await rates(scenario, contenders)
  const best = peers.reduce((a, b) => (median(b) > median(a) ? b : a))
  record(scenario, `rate / usual sqs-consumer, ${concurrency} handlers`, ratio(inbox, peers[0]), 'times', 1)
  const row = record(scenario, `rate / best sqs-consumer, ${concurrency} handlers`, ratio(inbox, best), 'times', 1)
  knownMiss(row, concurrency === 10 ? 0.8 : 0.68)
}

/** @param {Rig} rig */
async function latency(rig) {
  // Enough pollers that one is always waiting.
  const contenders = [await rig.inbox(10), ...(await rig.consumers(10, [4]))]
  for (const contender of contenders) await rate(contender, 200)
  const results = await interleave(contenders, (contender) => latencies(contender, ROUND_SECONDS))
  for (const percent of [50, 95]) {
    const [inbox, peer] = results.map((rounds) => percentile(rounds.flat(), percent))
    record('light load, inbox', `p${percent}`, inbox, 'ms')
    record('light load, sqs-consumer', `p${percent}`, peer, 'ms')
    record('light load', `added p${percent}`, inbox - peer, 'ms')
  }
}

/** @param {Rig} rig */
async function gates(rig) {
  const contenders = [await rig.inbox(40, '5,000 gates'), await rig.inbox(40, 'no gates')]
  await gate(contenders[0], 5000)
  const [gated, free] = await rates('healthy aggregates', contenders)
  record('healthy aggregates', 'rate / rate without gates', ratio(gated, free), 'times', 0.9)
}

/**
 * The cost of `--require-apply`. Hot aggregates show it most: each message waits for the check of
 * the one before it.
 * @param {Rig} rig
 */
async function apply(rig) {
  for (const { scenario, concurrency, aggregates } of [
    { scenario: 'concurrency 10', concurrency: 10 },
    { scenario: 'concurrency 40', concurrency: 40 },
    { scenario: '4 hot aggregates', concurrency: 10, aggregates: 4 },
  ]) {
    const contenders = [
      await rig.inbox(concurrency, 'with --require-apply'),
      await rig.inbox(concurrency, 'without --require-apply', { requireApply: false }),
    ]
    if (BASELINE) {
      contenders.push(await rig.inbox(concurrency, 'baseline', { requireApply: false, program: resolve(BASELINE) }))
    }
    const [required, optional, baseline] = await rates(scenario, contenders, aggregates)
    record(scenario, 'rate / rate without --require-apply', ratio(required, optional), 'times', 0.9)
    if (baseline) record(scenario, 'rate / baseline rate', ratio(required, baseline), 'times', 0.9)
    await rig.clear()
  }
}

/** @type {Record<string, (rig: Rig) => Promise<void>>} */
const PARTS = {
  rate10: (rig) => throughput(rig, 10),
  rate40: (rig) => throughput(rig, 40),
  latency,
  gates,
  apply,
}

/**
 * @param {string} problem
 * @returns {never}
 */
function usage(problem) {
  console.error(`${problem}\nUsage: node main.mjs PATH/TO/outbox [${Object.keys(PARTS).join('|')}]...`)
  process.exit(2)
}

const [program = '', ...selected] = process.argv.slice(2)
if (!existsSync(program)) usage(`There is no program at "${program}".`)
if (BASELINE && !existsSync(BASELINE)) usage(`BASELINE_PROGRAM: there is no program at "${BASELINE}".`)
for (const part of selected) if (!Object.hasOwn(PARTS, part)) usage(`There is no part "${part}".`)
const server = process.env.DATABASE_URL || usage('DATABASE_URL is not set: run `make bench-inbox`.')

const rig = new Rig(resolve(program), server)
for (const part of selected.length ? selected : Object.keys(PARTS)) {
  await PARTS[part](rig).finally(() => rig.clear())
}
process.exitCode = finish('inbox') ? 0 : 1
