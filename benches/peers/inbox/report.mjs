// Prints results, and applies the rule of benches/support/report.rs to missed targets.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'

const ROOT = new URL('../../../', import.meta.url)
const PAGE = 'docs/reference/performance.md'

/** @type {{ scenario: string, metric: string, value: number, unit: string, limit?: number }[]} */
const rows = []

/**
 * @param {string} scenario
 * @param {string} metric
 * @param {number} value
 * @param {string} unit
 * @param {number} [limit] The target, a minimum.
 */
export function record(scenario, metric, value, unit, limit) {
  rows.push({ scenario, metric, value, unit, limit })
  const target = limit ? ` (target ${limit}: ${value >= limit ? 'met' : 'missed'})` : ''
  console.log(`${scenario}: ${metric} ${value.toFixed(2)} ${unit}${target}`)
}

/** Writes target/bench/inbox.json. Returns whether the manual lists every miss. */
export function finish() {
  mkdirSync(new URL('target/bench', ROOT), { recursive: true })
  writeFileSync(new URL('target/bench/inbox.json', ROOT), JSON.stringify(rows, null, 2))
  const known = readFileSync(new URL(PAGE, ROOT), 'utf8')
    .split('\n')
    .filter((line) => line.includes('| inbox |') && line.includes('| missed'))
  const unknown = rows
    .filter(({ value, limit }) => limit && !(value >= limit))
    .filter(({ metric }) => !known.some((line) => line.includes(`\`${metric}\``)))
  for (const { scenario, metric, value, limit } of unknown) {
    const result = `\`${metric}\` is ${value.toFixed(2)} for ${scenario}`
    console.error(`inbox: ${result}; the target is ${limit}`)
  }
  if (unknown.length) console.error(`Fix these misses, or list each with its cause in ${PAGE}.`)
  return unknown.length === 0
}
