// Actions on feeds and mirrors. A forced promotion is left to the command line.
import { call } from "../lib/api.js";
import { command, counted } from "../lib/format.js";

/**
 * @typedef {object} Mirror An entry of /api/v1/mirrors.
 * @property {string} [feed]
 * @property {string} vhost
 * @property {string} stream
 * @property {string} state
 * @property {string} [reason]
 * @property {boolean} [stuck]
 */

/**
 * Sends a request, and fails if it has failed for a stream.
 * @param {"promote" | "resume"} verb
 * @param {object} request
 * @returns {Promise<{stream: string}[]>}
 */
async function change(verb, request) {
  const outcomes = await call("POST", `/api/v1/mirrors/${verb}`, request);
  const failed = outcomes.find((o) => o.error);
  if (failed) throw new Error(`${failed.stream}: ${failed.error}`);
  return outcomes;
}

/**
 * @typedef {object} Finding An entry of a promotion's report.
 * @property {string} verdict
 * @property {string} [stream]
 * @property {string} text
 */

/** @param {Finding[]} findings */
function listed(findings) {
  const shown = findings.slice(0, 5).map((f) => `${f.stream ? `${f.stream}: ` : ""}${f.text}`);
  if (findings.length > shown.length) shown.push(`--dry-run lists ${findings.length - shown.length} more`);
  return shown.length ? `Findings: ${shown.join("; ")}.` : "";
}

/** @param {string} feed */
export const promoteFeed = (feed) => ({
  label: "Promote",
  title: `Promote the mirrors of ${feed}`,
  command: () => command("mirror promote", [feed]),
  async preview() {
    /** @type {{streams: object[], findings: Finding[]}} */
    const { streams, findings } = await call("POST", "/api/v1/mirrors/promote?report=true", { feed, dry_run: true });
    const refusals = findings.filter((f) => f.verdict === "refuses");
    if (refusals.length) throw new Error(`The audit refuses. ${listed(refusals)}`);
    return { text: `The source has stopped changing. This opens ${counted(streams.length, "stream")} to publishers, and ends the feed. ${listed(findings)}`, confirm: feed };
  },
  run: () => change("promote", { feed }),
});

/** @param {Mirror} mirror */
export function resumeMirror({ feed, vhost, stream, state, reason }) {
  const gap = state === "overtaken";
  return {
    label: gap ? "Accept gap" : "Compare again",
    title: gap ? `Accept the gap in ${stream}` : `Compare ${stream} again`,
    danger: gap,
    command: () => command("mirror resume", [feed], { vhost, stream, "accept-gap": gap }),
    preview: gap ? async () => ({ text: `The mirror will lack these messages for good: ${reason}.`, confirm: stream }) : undefined,
    run: () => change("resume", { feed, vhost, streams: [stream], accept_gap: gap }),
  };
}
