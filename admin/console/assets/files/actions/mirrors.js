// Actions on feeds and mirrors. A forced promotion is left to the command line.
import { call } from "../lib/api.js";
import { command, counted, some } from "../lib/format.js";
import { go } from "../lib/route.js";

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
 * @property {string} kind
 * @property {string} [vhost]
 * @property {string} [stream]
 * @property {string} text
 * @property {string} [accept] the flag with which a promotion goes on in spite of it
 * @property {boolean} [lift_helps]
 */
/** @typedef {{streams: object[], findings: Finding[], compared_at?: string}} Report */

/**
 * Compares a feed's mirrors with their source, and promotes nothing.
 * @param {{feed: string}} request
 * @returns {Promise<Report>}
 */
export const audit = (request) => call("POST", "/api/v1/mirrors/promote?report=true", { ...request, dry_run: true });

/** @param {Finding} f */
export const flagsFor = (f) => [f.lift_helps && "--lift-max-age", f.accept].filter(Boolean);

/** @param {Finding[]} findings */
const listed = (findings) => (findings.length > 0 ? `Findings: ${some(findings.map((f) => `${f.stream ? `${f.stream}: ` : ""}${f.text}`))}.` : "");

/**
 * @param {string} feed
 * @param {Finding[]} [seen] by the user, who may then accept them
 */
export function promoteFeed(feed, seen = []) {
  const offered = [...new Set(seen.flatMap(flagsFor))].filter((flag) => flag !== "--force");
  const request = ({ flags = [] }) => ({
    feed,
    lift_max_age: flags.includes("--lift-max-age"),
    shorten_retention: flags.includes("--shorten-retention"),
    accept: flags.filter((flag) => flag.startsWith("--accept ")).map((flag) => flag.split(" ")[1]),
  });
  return {
    label: "Promote",
    title: `Promote the mirrors of ${feed}`,
    fields: offered.length > 0 ? [{ key: "flags", label: "Proceed despite the findings", type: "checkboxes", options: offered, value: [] }] : [],
    command(v) {
      const q = request(v);
      return command("mirror promote", [feed], { accept: q.accept, "lift-max-age": q.lift_max_age, "shorten-retention": q.shorten_retention });
    },
    async preview(v) {
      const { streams, findings } = await audit(request(v));
      const refusals = findings.filter((f) => f.verdict === "refuses");
      const advice = seen.length > 0 ? undefined : "The link Check, beside the feed, lists all findings and lets you accept them";
      if (refusals.length) throw Object.assign(new Error(`The promotion check fails. ${listed(refusals)}`), { advice });
      return { text: `The source has stopped changing. This opens ${counted(streams.length, "stream")} to publishers, and ends the feed. ${listed(findings)}`, confirm: feed };
    },
    run: (v) => change("promote", request(v)).then(() => go("mirrors")),
  };
}

/** @param {Mirror & {name: string, partitions?: Mirror[]}} mirror for a super stream, it resumes the partitions in that state */
export function resumeMirror(mirror) {
  const { feed, vhost, name, state } = mirror;
  const halted = (mirror.partitions ?? [mirror]).filter((m) => m.state === state);
  const streams = halted.map((m) => m.stream);
  const gap = state === "overtaken";
  const losses = some(halted.map((m) => `${m.stream}: ${m.reason}`));
  return {
    label: gap ? "Accept gap" : "Compare again",
    title: gap ? `Accept the gap in ${name}` : `Compare ${name} again`,
    danger: gap,
    command: () => command("mirror resume", [feed], { vhost, stream: streams, accept: gap && "gap" }),
    preview: gap ? async () => ({ text: `The mirror will lack these messages for good. ${losses}.`, confirm: name }) : undefined,
    run: () => change("resume", { feed, vhost, streams, accept_gap: gap }),
  };
}
