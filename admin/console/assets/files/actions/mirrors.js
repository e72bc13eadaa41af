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

/** @param {string} feed */
export const promoteFeed = (feed) => ({
  label: "Promote",
  title: `Promote the mirrors of ${feed}`,
  command: () => command("mirror promote", [feed]),
  async preview() {
    const streams = await change("promote", { feed, dry_run: true });
    return { text: `The source has stopped changing. This opens ${counted(streams.length, "stream")} to publishers, and ends the feed.`, confirm: feed };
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
