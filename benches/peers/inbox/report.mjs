// Prints results, and applies the rule of benches/support/report.rs to missed targets.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'

const ROOT = new URL('../../../', import.meta.url)
const PAGE = 'docs/reference/performance.md'

/** @type {{ scenario: string, metric: string, value: number, unit: string, limit?: number }[]} */
const rows = []
/** @type {typeof rows} */
const misses = []

/**
 * @param {number[]} values
 * @param {number} percent
 */
export function percentile(values, percent) {
  return values.toSorted((a, b) => a - b)[Math.ceil((values.length * percent) / 100) - 1]
}

/**
 * @param {string} scenario
 * @param {string} metric
 * @param {number} value
 * @param {string} unit
 * @param {number} [limit] The target.
 * @param {'minimum' | 'maximum'} bound
 */
export function record(scenario, metric, value, unit, limit, bound = 'minimum') {
  const row = { scenario, metric, value, unit, limit }
  const isMet = !limit || (bound === 'minimum' ? value >= limit : value <= limit)
  rows.push(row)
  if (!isMet) misses.push(row)
  const target = limit ? ` (target ${limit}: ${isMet ? 'met' : 'missed'})` : ''
  console.log(`${scenario}: ${metric} ${value.toFixed(2)} ${unit}${target}`)
}

/**
 * Writes target/bench/BENCH.json. Returns whether the manual lists every miss.
 * @param {string} bench
 */
export function finish(bench) {
  mkdirSync(new URL('target/bench', ROOT), { recursive: true })
  writeFileSync(new URL(`target/bench/${bench}.json`, ROOT), JSON.stringify(rows, null, 2))
  const known = readFileSync(new URL(PAGE, ROOT), 'utf8')
    .split('\n')
    .filter((line) => line.includes(`| ${bench} |`) && line.includes('| missed'))
  const unknown = misses.filter(({ metric }) => !known.some((line) => line.includes(`\`${metric}\``)))
  for (const { scenario, metric, value, limit } of unknown) {
    const result = `\`${metric}\` is ${value.toFixed(2)} for ${scenario}`
    console.error(`${bench}: ${result}; the target is ${limit}`)
  }
  if (unknown.length) console.error(`Fix these misses, or list each with its cause in ${PAGE}.`)
  return unknown.length === 0
}
