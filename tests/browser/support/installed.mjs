// Finds the programs that the tests need. As a script, it fails if the named one is missing.
import { existsSync } from 'node:fs'
import { delimiter, resolve } from 'node:path'

/** @param {string[]} names Names on PATH, or paths. */
function find(names) {
  const directories = (process.env.PATH ?? '').split(delimiter)
  const candidates = names.flatMap((name) => (name.includes('/') ? name : directories.map((it) => resolve(it, name))))
  return candidates.find((path) => existsSync(path))
}

const { CHROMIUM } = process.env
export const chromiumPath = find(CHROMIUM ? [CHROMIUM] : ['chromium', 'chromium-browser', 'google-chrome'])
export const proxyPath = find(['oauth2-proxy'])

if (import.meta.main) {
  process.exitCode = (process.argv[2] === 'chromium' ? chromiumPath : proxyPath) ? 0 : 1
}
