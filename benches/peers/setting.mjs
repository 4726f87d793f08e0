// @ts-check

/**
 * A number from the setting that `peer.rs` chose for this run.
 * @param {string} name
 * @returns {number}
 */
export function setting(name) {
  return Number(new URLSearchParams(process.env.SETTING).get(name))
}
