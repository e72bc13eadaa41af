// Actions on policies and operator policies.
import { call } from "../lib/api.js";
import { bytes, command, counted, parseAge, parseSize, some, sum } from "../lib/format.js";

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

const namesMax = 5;

/** @param {{operator: boolean}} policy */
export const kindOf = ({ operator }) => (operator ? "operator policy" : "policy");

/**
 * Returns the preview and the run of a change. The run allows lower limits only if the preview
 * has shown some.
 * @param {"set" | "delete"} verb
 * @param {(values: Record<string, string>) => {name: string, pattern?: string}} requestOf
 */
function change(verb, requestOf) {
  const shortens = new WeakSet();
  const send = (request, via = call) => via("POST", `/api/v1/policies/${verb}`, request);
  return {
    async preview(v) {
      const request = requestOf(v);
      if (!request) return { text: "Give a name, a pattern and a limit to see what would be deleted." };
      const { streams, exempt = [], keep_own_limits: own = [] } = await send({ ...request, dry_run: true });
      const compact = exempt.length > 0 ? ` No policy limits a compact topic, so it spares ${some(exempt)}.` : "";
      const spared = compact + (own.length > 0 ? ` These keep their own limit: ${some(own)}.` : "");
      const lowered = streams.filter((s) => s.shortened).sort((a, b) => b.goes.messages - a.goes.messages);
      if (lowered.length === 0) return { text: `This changes the retention of ${counted(streams.length, "stream")}. No retention is shortened.${spared}` };
      shortens.add(v);
      const names = lowered.slice(0, namesMax).map((s) => s.name).join(", ") + (lowered.length > namesMax ? ", …" : "");
      const lost = `${counted(sum(lowered, (s) => s.goes.messages), "message")} (${bytes(sum(lowered, (s) => s.goes.user_bytes))})`;
      const later = sum(lowered, (s) => s.goes_later?.messages ?? 0);
      const more = later > 0 ? ` It deletes ${counted(later, "more message")} later.` : "";
      const unknown = lowered.some((s) => s.unknown) ? " Some leaders can't tell, so it may be more." : "";
      return { text: `Shorter retention for ${counted(lowered.length, "stream")} (${names}) deletes ${lost} now.${more}${unknown}${spared}`, confirm: request.name };
    },
    async run(v, guard) {
      const request = requestOf(v);
      if (!request) throw new Error("A policy needs a name, a pattern and a limit.");
      await send({ ...request, shorten_retention: shortens.has(v) }, guard.call);
    },
  };
}

/**
 * Adds a policy, or changes the current one. Its other keys stay.
 * @param {boolean} operator
 * @param {string[]} vhosts The virtual hosts to choose from.
 * @param {Policy} [current]
 */
export function setPolicy(operator, vhosts, current) {
  const { "max-age": age, "max-length-bytes": size, ...others } = current?.definition ?? {};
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
      { key: "pattern", label: "Pattern", value: current?.pattern, hint: "A regular expression for stream names. Use .* for all." },
      { key: "priority", label: "Priority", type: "number", value: String(current?.priority ?? 0), hint: "Among matching policies, only the highest counts." },
      { key: "max-bytes", label: "Size limit", value: String(size ?? ""), hint: "Such as 20GB." },
      { key: "max-age", label: "Age limit", value: String(age ?? ""), hint: "Such as 12h or 7d." },
    ],
    command: ({ name = current.name, vhost = current.vhost, pattern, priority, ...limits }) =>
      command("policy set", [name || "NAME", pattern || "PATTERN"], { ...limits, priority: Number(priority), operator, vhost }),
    ...change("set", requestOf),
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
