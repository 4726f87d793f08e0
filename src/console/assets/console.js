// Local times, updates, double clicks and the clipboard. Every page and form also works without this script.
'use strict'

const TIME = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'medium' })
const FETCH_TIMEOUT_MS = 35_000
const DOUBLE_CLICK_MS = 1_000

/** @param {ParentNode} root */
function localize(root) {
  for (const element of root.querySelectorAll('time')) {
    const local = TIME.format(new Date(element.dateTime))
    element.title = element.classList.contains('age') ? local : element.dateTime
    if (!element.classList.contains('age')) element.textContent = local
  }
}

/**
 * @param {string} url
 * @param {RequestInit} [options]
 */
async function request(url, options) {
  const response = await fetch(url, { ...options, signal: AbortSignal.timeout(FETCH_TIMEOUT_MS) })
  const text = await response.text()
  const isPage = response.headers.get('content-type')?.startsWith('text/html')
  const page = new DOMParser().parseFromString(isPage ? text : '', 'text/html')
  if (!response.ok) {
    throw new Error(page.querySelector('.notice')?.textContent ?? 'Reload the page.')
  }
  return { text, page }
}

/** @param {unknown} error */
function describe(error) {
  const isOurs = error instanceof Error && error.name === 'Error'
  return isOurs ? error.message : 'The console does not respond, or your session has expired.'
}

/**
 * Replaces a region, and keeps the keyboard's place in it.
 * @param {Element} region
 * @param {Element} fresh
 */
function replace(region, fresh) {
  // A region with forms keeps what the user has entered until the state that they were made for changes.
  const state = region.getAttribute('data-state')
  if (state !== null && state === fresh.getAttribute('data-state')) return
  const selection = getSelection()
  const isSelected = selection && !selection.isCollapsed && selection.containsNode(region, true)
  localize(fresh)
  if (isSelected || region.isEqualNode(fresh)) return
  const focused = region.contains(document.activeElement) && document.activeElement
  const href = focused && focused.getAttribute('href')
  region.replaceWith(fresh)
  const links = [...fresh.querySelectorAll('a')]
  if (href) links.find((link) => link.getAttribute('href') === href)?.focus({ preventScroll: true })
}

/** @param {Document} page */
function stage(page) {
  return page.querySelector('[data-stage]')?.getAttribute('data-stage')
}

/** @param {number} seconds */
async function keepUpdated(seconds) {
  const [pause, banner] = ['pause', 'outdated'].map((id) => document.getElementById(id))
  if (!pause || !banner) return
  let [isPaused, updatedAt] = [false, new Date()]
  /** @param {string} text */
  const warn = (text) => {
    const full = text && `This page is from ${TIME.format(updatedAt)}. ${text}`
    if (banner.textContent !== full) banner.textContent = full
  }
  pause.hidden = false
  pause.addEventListener('click', () => {
    isPaused = !isPaused
    pause.textContent = isPaused ? 'Resume updates' : 'Pause updates'
    warn(isPaused ? 'Updates are paused.' : '')
  })
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, seconds * 1000))
    if (isPaused || document.hidden) continue
    try {
      const { page } = await request(location.href)
      if (stage(page) !== stage(document)) return location.reload()
      for (const region of document.querySelectorAll('[data-live]')) {
        const fresh = page.getElementById(region.id)
        if (!fresh) throw new Error('Reload the page.')
        replace(region, fresh)
      }
      updatedAt = new Date()
      if (!isPaused) warn('')
    } catch (error) {
      warn(describe(error))
    }
  }
}

/**
 * Returns what to tell the user.
 * @param {string} command
 */
async function copy(command) {
  try {
    await navigator.clipboard.writeText(command)
    return 'Copied. Run it with the URL of this database.'
  } catch {
    return 'Copy this, and run it with the URL of this database.'
  }
}

document.addEventListener('submit', async (event) => {
  const form = event.target
  if (!(form instanceof HTMLFormElement) || event.submitter?.getAttribute('name') !== 'copy') return
  event.preventDefault()
  const body = new URLSearchParams({ copy: 'true' })
  for (const [name, value] of new FormData(form)) body.append(name, String(value))
  const output = form.querySelector('output')
  try {
    // A field named `action` hides the property.
    const { text } = await request(form.getAttribute('action') ?? '', { method: 'POST', body })
    const code = Object.assign(document.createElement('code'), { textContent: text })
    output?.replaceChildren(code, await copy(text))
  } catch (error) {
    output?.replaceChildren(describe(error))
  }
})

// A second click would replace the first one's result with its own, which is that nothing was changed.
// Only the Navigation API reports a request that the user has cancelled, so without it only a double click is ignored.
const ignoreForMs = window.navigation ? FETCH_TIMEOUT_MS : DOUBLE_CLICK_MS
let submittedAt = -Infinity
document.addEventListener('submit', (event) => {
  const isAction = event.target instanceof HTMLFormElement && event.target.getAttribute('method') === 'post'
  if (!isAction || event.defaultPrevented) return
  if (event.timeStamp - submittedAt < ignoreForMs) event.preventDefault()
  else submittedAt = event.timeStamp
})
const allowSubmission = () => void (submittedAt = -Infinity)
addEventListener('pageshow', allowSubmission)
window.navigation?.addEventListener('navigateerror', allowSubmission)

for (const button of document.querySelectorAll('button[data-copy]')) {
  button.removeAttribute('hidden')
  button.addEventListener('click', async () => {
    button.textContent = await copy(button.previousElementSibling?.textContent ?? '')
  })
}

document.addEventListener('keydown', (event) => {
  const isTyping = event.target instanceof Element && event.target.matches('input, textarea')
  if (event.key !== '/' || isTyping || event.ctrlKey || event.metaKey || event.altKey) return
  event.preventDefault()
  document.getElementById('search')?.focus()
})

// A shared or reloaded link must not report the action again.
const address = new URL(location.href)
if (address.searchParams.has('done')) {
  address.searchParams.delete('done')
  history.replaceState(null, '', address)
}

// A browser can neither reload nor go back to the response to a form, so it takes the address of the form's page.
if ('posted' in document.body.dataset && URL.parse(document.referrer)?.origin === location.origin) {
  history.replaceState(null, '', document.referrer)
}

localize(document)
document.getElementById('zone')?.replaceChildren(`Times are in ${TIME.resolvedOptions().timeZone}.`)
if (document.body.dataset.refresh) keepUpdated(Number(document.body.dataset.refresh))

// The cookie belongs to a random path, which an alert's link lacks. Unlike a cookie, this storage is for one port.
const signIn = document.getElementById('sign-in')
if (document.body.dataset.sessionPath) {
  localStorage.setItem('session-path', document.body.dataset.sessionPath)
} else if (signIn && !address.searchParams.has('token')) {
  const path = localStorage.getItem('session-path')
  if (path && !address.pathname.startsWith(path)) {
    location.replace(path + signIn.getAttribute('action') + address.search + address.hash)
  }
}
