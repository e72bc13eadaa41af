// Actions on streams and super streams. "at" is { vhost, stream }.
import { call, get, url } from "../lib/api.js";
import { age, atLeast, bytes, command, count, counted, parseAge, parseSize, period, some, sum } from "../lib/format.js";
import { go } from "../lib/route.js";
import { keysAreNumbers } from "../lib/topics.js";

const limits = [
  { key: "max-bytes", argument: "max-length-bytes", parse: parseSize, label: "Size limit", hint: "Such as 20GB. Leave it empty for no limit." },
  { key: "max-age", argument: "max-age", parse: parseAge, label: "Age limit", hint: "Such as 12h or 7d. Leave it empty for no limit." },
];
const settings = [...limits, { key: "replicas", argument: "initial-cluster-size", parse: String, label: "Replicas", hint: "The replication factor. Leave it empty to let the cluster choose." }];

const argumentsOf = (fields, v) => Object.fromEntries(fields.map((f) => [f.argument, v[f.key] && f.parse(v[f.key])]));
const newArguments = (v) => argumentsOf(settings.filter((f) => v[f.key]), v);
const nameFields = (vhosts) => [
  { key: "name", label: "Name", required: true },
  { key: "vhost", label: "Virtual host", options: vhosts.map((v) => v.name) },
];

/** @typedef {{partitions?: string, keys?: string}} Partitioning the values of a dialog */

/** @param {string} text */
const keysOf = (text) => text.split(",").map((key) => key.trim());
/** @param {Partitioning} v */
const partitionFlags = ({ partitions, keys }) => ({ partitions, "binding-keys": keys && keysOf(keys).join(",") });
/** @param {Partitioning} v */
const partitionFields = ({ partitions, keys }) => ({ ...(partitions && { partitions: Number(partitions) }), ...(keys && { binding_keys: keysOf(keys) }) });

const creation = (v) => [
  v.partitions || v.keys ? "/api/v1/super-streams" : "/api/v1/streams",
  { vhost: v.vhost, name: v.name, arguments: newArguments(v), ...partitionFields(v) },
];

export const createStream = (vhosts) => ({
  label: "Create stream",
  title: "Create a stream",
  fields: [
    ...nameFields(vhosts),
    { key: "partitions", label: "Partitions", type: "number", hint: "A number makes it a super stream. The limits then apply to each partition." },
    { key: "keys", label: "Binding keys", hint: "Instead of a number, such as eu,us. Each key gets a partition." },
    ...settings,
  ],
  command: ({ name, partitions, keys, ...flags }) => command("stream create", [name || "NAME"], { ...partitionFlags({ partitions, keys }), ...flags }),
  preview: async (v, guard) => v.name && guard.check("POST", ...creation(v)).then(() => ({})),
  run: (v) => call("POST", ...creation(v)),
});

// Says whether a deletion can be undone.
export async function outlook() {
  const { keep_ms } = await get("/api/v1/deleted-streams?name=");
  if (keep_ms === 0) return "This can't be undone.";
  return `An undelete on the Streams page can bring the messages back for ${period(keep_ms)}, unless their space is needed.`;
}

export const deleteStream = (at) => ({
  label: "Delete stream",
  title: `Delete stream ${at.stream}`,
  danger: true,
  command: () => command("stream delete", [at.stream], { vhost: at.vhost }),
  async preview(_, guard) {
    const [stream] = await Promise.all([get(url("/api/v1/stream", at)), guard.check("DELETE", url("/api/v1/stream", at))]);
    const lost = stream.figures_of ? `${counted(stream.messages, "message")} (${bytes(stream.bytes.user + (stream.history?.user_bytes ?? 0))})` : "all messages";
    return { text: `This deletes the stream with ${lost} and all stored offsets. ${await outlook()}`, confirm: at.stream };
  },
  run: () => call("DELETE", url("/api/v1/stream", at)).then(() => go("streams")),
});

/**
 * @param {{vhost: string, stream: string, partitions?: "all"}} at has partitions if it names a super stream
 * @param {{arguments: Record<string, string>}[]} streams
 */
export function changeLimits(at, streams) {
  const fields = limits.map((f) => {
    const values = new Set(streams.map((s) => (f.key === "max-age" ? age(s.arguments[f.argument]) : s.arguments[f.argument] ?? "")));
    const parse = (text) => (text === "default" ? text : f.parse(text));
    return { ...f, value: values.size > 1 ? "mixed" : [...values][0], hint: `${f.hint} "default" follows the policy.`, parse };
  });
  const changed = (v) => fields.filter((f) => v[f.key] !== f.value);
  const send = (via, v) => via("PUT", url("/api/v1/stream/retention", at), argumentsOf(changed(v), v));
  return {
    label: "Change retention",
    title: `Change the retention of ${at.stream}`,
    right: "policymaker",
    fields,
    command: (v) => command("stream retention", [at.stream], { set: changed(v).map((f) => `${f.key}=${v[f.key] || "none"}`), vhost: at.vhost }),
    async preview(v, guard) {
      if (changed(v).length === 0) return {};
      const answer = await send(guard.check, v);
      const trials = answer.partitions?.map((p) => p.result) ?? [answer];
      const [now, later] = [sum(trials, (t) => t.goes.messages), sum(trials, (t) => t.goes_later?.messages)];
      const unsure = trials.every((t) => t.leads && t.goes_later) ? "" : " The leader can't tell exactly, so it may be more.";
      const more = later ? ` It deletes ${counted(later, "more message")} later.` : unsure;
      if (now === 0 && !more) return { text: "This retention deletes nothing now." };
      return { text: `This retention deletes ${counted(now, "message")} (${bytes(sum(trials, (t) => t.goes.user_bytes))}) now.${more}`, confirm: at.stream };
    },
    run: async (v, guard) => changed(v).length > 0 && send(guard.call, v),
  };
}

export const moveLeader = (at, { leader, replicas }) => ({
  label: "Move leader",
  title: `Move the leader of ${at.stream}`,
  fields: [{ key: "node", label: "New leader", options: replicas.filter((node) => node !== leader), required: true, hint: `The leader is ${leader ?? "missing"} now.` }],
  command: (v) => command("replica transfer", [at.stream, v.node || "NODE"], { vhost: at.vhost }),
  run: (v) => call("PUT", url("/api/v1/stream/leader", at), v),
});

export const verify = (at) => ({
  label: "Verify",
  title: `Verify the files of ${at.stream}`,
  right: "monitor",
  command: () => command("segment verify", [at.stream], { vhost: at.vhost }),
  preview: async () => ({ text: "Every replica reads all its files and compares the checksums. A large stream takes a while." }),
  async run() {
    const files = await call("POST", url("/api/v1/stream/verify", at));
    const problems = files.flatMap((f) => (f.problems ?? []).map((problem) => `${f.node} ${f.file}: ${problem}`));
    if (problems.length > 0) throw new Error(problems.join("; "));
    return { report: `No corruption in ${counted(files.length, "file")} (${bytes(sum(files, (f) => f.bytes))}).` };
  },
});

/** @param {{vhost: string, name: string, partitions: {key: string}[]}} superStream */
export function addPartitions({ vhost, name, partitions }) {
  const path = url("/api/v1/super-stream/grow", { vhost, super: name });
  return {
    label: "Add partitions",
    title: `Add partitions to ${name}`,
    fields: [keysAreNumbers(partitions)
      ? { key: "partitions", label: "Partitions", type: "number", value: String(partitions.length + 1), required: true, hint: `How many it has afterwards. It has ${count(partitions.length)} now.` }
      : { key: "keys", label: "Binding keys", required: true, hint: "Such as eu,us. Each new key gets a partition." }],
    command: (v) => command("stream grow", [name], { ...partitionFlags(v), vhost }),
    async preview(v, guard) {
      if (!v.partitions && !v.keys) return {};
      const { added, consumers } = await guard.call("POST", path, { ...partitionFields(v), dry_run: true });
      if (added.length === 0) return { text: "It has these partitions already." };
      return { text: `This adds ${some(added)}, with the last partition's settings and a start for ${counted(consumers, "consumer name")}.`, confirm: name };
    },
    run: (v, guard) => guard.call("POST", path, partitionFields(v)),
  };
}

export const deleteSuperStream = ({ vhost, name, partitions, messages }) => ({
  label: "Delete super stream",
  title: `Delete super stream ${name}`,
  danger: true,
  command: () => command("super delete", [name], { vhost }),
  async preview() {
    const lost = atLeast(counted(messages, "message"), partitions.some((p) => !p.stream.figures_of));
    return { text: `This deletes ${counted(partitions.length, "partition")} with ${lost} and all stored offsets. ${await outlook()}`, confirm: name };
  },
  run: () => call("DELETE", url("/api/v1/super-stream", { vhost, super: name })).then(() => go("streams")),
});

/** @param {{vhost: string, name: string, id?: string, partitions?: object[]}} deleted has partitions if it is a super stream */
export function undelete({ vhost, name, id, partitions }) {
  const [lift, shorten] = ["Lift its age limit", "Accept shorter retention"];
  const send = (via, v) => via("POST", "/api/v1/deleted-streams/undelete", {
    vhost, id, name, super: Boolean(partitions), as: v.as, lift_max_age: v.limits.includes(lift), shorten_retention: v.limits.includes(shorten),
  });
  return {
    label: "Undelete",
    title: `Undelete ${partitions ? "super stream" : "stream"} ${name}`,
    fields: [
      !partitions && { key: "as", label: "New name", hint: "Leave it empty to keep the name." },
      { key: "limits", label: "If retention would delete its messages", type: "checkboxes", options: [lift, shorten], value: [] },
    ].filter(Boolean),
    command: (v) => command(partitions ? "super undelete" : "stream undelete", [name], {
      id, as: v.as, "lift-max-age": v.limits.includes(lift), accept: v.limits.includes(shorten) && "retention", vhost,
    }),
    async preview(v, guard) {
      const streams = await send(guard.check, v);
      const limit = age(streams.find((s) => s.max_age_ms)?.max_age_ms);
      const aged = limit && ` The age limit of ${limit} applies again at once, and deletes the messages that have become too old.`;
      const what = `${partitions ? `${name} and ` : ""}${counted(streams.length, partitions ? "deleted partition" : "stream")}`;
      const text = `This brings back ${what} (${bytes(sum(streams, (s) => s.disk_bytes))}) with the stored offsets.${aged}`;
      return v.limits.includes(shorten) ? { text: `${text} Retention may delete messages at once.`, confirm: name } : { text };
    },
    run: (v, guard) => send(guard.call, v),
  };
}
