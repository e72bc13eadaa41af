// Actions on policies and operator policies.
import { age, bytes, command, counted, parseAge, parseSize, some, sum } from "../lib/format.js";
import { patternsIn } from "../lib/topics.js";

/**
 * @typedef {object} Policy An entry of /api/v1/policies.
 * @property {string} vhost
 * @property {string} name
 * @property {boolean} operator
 * @property {string} pattern
 * @property {string} apply_to
 * @property {number} priority
 * @property {Record<string, unknown>} definition
 */

/** @param {{operator: boolean}} policy */
export const kindOf = ({ operator }) => (operator ? "operator policy" : "policy");

/** @param {{max_bytes: number, max_age_ms: number}} limits */
const limitsText = (limits) => [limits.max_bytes && bytes(limits.max_bytes), age(limits.max_age_ms)].filter(Boolean).join(" and ") || "no limit";

/** Describes the dry run of a change, by topic. */
function effectText({ streams, exempt = [], keep_own_limits: own = [], super_streams: supers = {} }) {
  const topics = (names) => some([...new Set(names.map((name) => (Object.hasOwn(supers, name) ? supers[name] : name)))]);
  const changes = Map.groupBy(streams, (s) => `${limitsText(s.after)} instead of ${limitsText(s.before)}`);
  const lowered = streams.filter((s) => s.shortened);
  const lost = `${counted(sum(lowered, (s) => s.goes.messages), "message")} (${bytes(sum(lowered, (s) => s.goes.user_bytes))})`;
  const later = sum(lowered, (s) => s.goes_later?.messages);
  return [
    streams.length === 0 && "No stream's retention changes.",
    ...[...changes].map(([change, list]) => `In force for ${topics(list.map((s) => s.name))}: ${change}.`),
    lowered.length > 0 ? `Shorter retention deletes ${lost} now.` : streams.length > 0 && "No retention is shortened.",
    later > 0 && `It deletes ${counted(later, "more message")} later.`,
    lowered.some((s) => s.unknown) && "Some leaders can't tell, so it may be more.",
    exempt.length > 0 && `No policy limits a compact topic, so it spares ${topics(exempt)}.`,
    own.length > 0 && `These keep their own limit: ${topics(own)}.`,
  ].filter(Boolean).join(" ");
}

/**
 * Returns the preview and the run of a change. The run allows lower limits only if the preview has shown some.
 * @param {string} call its path below the policies, with its query
 * @param {(values: Record<string, string>) => {name: string, pattern?: string}} requestOf
 */
const change = (call, requestOf) => ({
  async preview(v, guard) {
    const request = requestOf(v);
    if (!request) return { text: "Give a name, a pattern and a limit to see what would be deleted." };
    const effect = await guard.check("POST", `/api/v1/policies/${call}`, request);
    return { text: effectText(effect), confirm: effect.streams.some((s) => s.shortened) ? request.name : undefined };
  },
  async run(v, guard, preview) {
    const request = requestOf(v);
    if (!request) throw new Error("A policy needs a name, a pattern and a limit.");
    await guard.call("POST", `/api/v1/policies/${call}`, { ...request, shorten_retention: Boolean(preview.confirm) });
  },
});

/**
 * Adds a policy, or changes the current one. Its other keys stay.
 * @param {boolean} operator
 * @param {string[]} vhosts The virtual hosts to choose from.
 * @param {object[]} streams All that exist.
 * @param {Policy} [current]
 */
export function setPolicy(operator, vhosts, streams, current) {
  const { "max-age": maxAge, "max-length-bytes": size, ...others } = current?.definition ?? {};
  const kind = kindOf({ operator });
  const identity = [{ key: "name", label: "Name", required: true }, { key: "vhost", label: "Virtual host", options: vhosts }];
  function requestOf(v) {
    const { name, vhost } = current ?? v;
    const definition = { ...others };
    if (v["max-age"]) definition["max-age"] = parseAge(v["max-age"]);
    if (v["max-bytes"]) definition["max-length-bytes"] = Number(parseSize(v["max-bytes"]));
    if (!name || !(v.pattern || current?.pattern === "") || Object.keys(definition).length === 0) return undefined;
    return { vhost, name, operator, pattern: v.pattern, priority: Number(v.priority), apply_to: current?.apply_to ?? "streams", definition };
  }
  return {
    label: current ? "Change" : `Add ${kind}`,
    title: current ? `Change ${kind} ${current.name}` : `Add ${operator ? "an" : "a"} ${kind}`,
    right: operator ? "administrator" : "policymaker",
    fields: [
      ...(current ? [] : identity),
      { key: "pattern", label: "Pattern", value: current?.pattern, patterns: (v) => patternsIn(streams, current?.vhost ?? v.vhost), hint: "A regular expression for stream names. Use .* for all." },
      { key: "priority", label: "Priority", type: "number", value: String(current?.priority ?? 0), hint: "Among matching policies, only the highest counts." },
      { key: "max-bytes", label: "Size limit", value: String(size ?? ""), hint: "Such as 20GB." },
      { key: "max-age", label: "Age limit", value: age(maxAge), hint: "Such as 12h or 7d." },
    ],
    command: ({ name = current.name, vhost = current.vhost, pattern, priority, ...limits }) =>
      command("policy set", [name || "NAME", pattern || "PATTERN"], { ...limits, priority: Number(priority), operator, vhost }),
    ...change(current ? "set" : "set?replace=false", requestOf),
  };
}

/** @param {Policy} policy */
export const deletePolicy = ({ vhost, name, operator }) => ({
  label: "Delete",
  title: `Delete ${kindOf({ operator })} ${name}`,
  right: operator ? "administrator" : "policymaker",
  danger: true,
  command: () => command("policy delete", [name], { operator, vhost }),
  ...change("delete", () => ({ vhost, name, operator })),
});
