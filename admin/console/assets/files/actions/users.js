// Actions on users, permissions and virtual hosts. No command ever shows a password.
import { call, url } from "../lib/api.js";
import { command, counted } from "../lib/format.js";
import { patternsIn } from "../lib/topics.js";
import { outlook } from "./streams.js";

const nameField = { key: "name", label: "Name", required: true };
const passwordFields = [
  { key: "password", label: "New password", type: "password", required: true },
  { key: "again", label: "Repeat the password", type: "password", required: true },
];
const tags = {
  administrator: "may change everything",
  impersonator: "may publish over AMQP in another user's name",
  "kafka-alter": "may change topics and delete offsets with Kafka's tools",
  management: "sees its own virtual hosts in the console",
  monitoring: "sees the whole cluster in the console",
  policymaker: "as management, and may change retention",
  resume: "its AMQP consumers resume where they stopped",
};
const tagsHint = "An application needs no tag. To sign in here, a user needs management, monitoring, policymaker or administrator.";
const tagsField = (value) => ({ key: "tags", label: "Tags", type: "checkboxes", value, options: Object.entries(tags), hint: tagsHint });
const scramField = { key: "scram", label: "Kafka clients", type: "checkboxes", value: [], options: ["allow logins by SCRAM"] };
const endsSessions = async () => ({ text: "A change signs the user out of the console." });

function passwordOf(v) {
  if (v.password !== v.again) throw new Error("The two passwords differ.");
  return v.password;
}

/** @typedef {{name: string, tags: string[], password: boolean, scram?: string[]}} User An entry of /api/v1/users. */

/** @typedef {{users: string[], vhosts: string[], streams: object[]}} Choices */

/** A node of an older release refuses the field, so it is left out unless it is set. @type {(v: {scram?: string[]}) => true | undefined} */
const wantsScram = (v) => (v.scram?.length ? true : undefined);

/** A user without a permission can't connect, so the dialog for one follows. @param {Choices} choices */
export const addUser = (choices) => ({
  label: "Add user",
  title: "Add a user",
  fields: [nameField, ...passwordFields, scramField, tagsField([])],
  command: (v) => command("user add", [v.name || "NAME"], { tags: v.tags.join(","), scram: wantsScram(v) }),
  async run(v, guard) {
    await guard.call("POST", "/api/v1/users", { name: v.name, tags: v.tags, password: passwordOf(v), scram: wantsScram(v) });
    return { next: setPermission({ ...choices, users: [v.name] }) };
  },
});

/** Existing SCRAM keys are renewed anyway, so only a user who lacks some gets the choice. @param {User} user */
export const changePassword = ({ name, scram = [] }) => ({
  label: "Set password",
  title: `Set the password of ${name}`,
  fields: scram.length < 2 ? [...passwordFields, scramField] : passwordFields,
  command: (v) => command("user passwd", [name], { scram: wantsScram(v) }),
  preview: endsSessions,
  run: (v, guard) => guard.call("PUT", url("/api/v1/user/password", { user: name }), { password: passwordOf(v), scram: wantsScram(v) }),
});

export const changeTags = ({ name, tags }) => ({
  label: "Set tags",
  title: `Set the tags of ${name}`,
  fields: [tagsField(tags)],
  command: (v) => command("user tags", [name, ...v.tags]),
  preview: (v, guard) => guard.check("PUT", url("/api/v1/user/tags", { user: name }), v).then(endsSessions),
  run: (v, guard) => guard.call("PUT", url("/api/v1/user/tags", { user: name }), v),
});

export const deleteUser = ({ name }) => ({
  label: "Delete",
  title: `Delete user ${name}`,
  danger: true,
  command: () => command("user delete", [name]),
  async preview(_, guard) {
    await guard.check("DELETE", url("/api/v1/user", { user: name }));
    return { text: "This deletes the user and its permissions, and closes its connections.", confirm: name };
  },
  run: (_, guard) => guard.call("DELETE", url("/api/v1/user", { user: name })),
});

const groupsHint = "A regular expression for group ids: .* for all, or ^$ for none. If it is empty, a permission keeps its pattern, and a new one gets the user's name.";

/** @type {(choices: Choices, current?: {user: string, vhost: string}) => object[]} */
const ownerFields = ({ users, vhosts }, current) => [
  { key: "user", label: "User", options: current ? [current.user] : users, required: true },
  { key: "vhost", label: "Virtual host", options: current ? [current.vhost] : vhosts },
];

/**
 * Returns the preview and the run of a PUT. The run replaces only what the user has seen: in the row, or in the preview.
 * @param {(v: Record<string, string>) => [string, object]} requestOf
 * @param {object} [current]
 */
const replacement = (requestOf, current) => ({
  async preview(v, guard) {
    if (!v.user || v.exchange === "") return {};
    await guard.check("PUT", ...requestOf(v));
    return { confirm: !current && guard.findings.some((f) => f.kind === "replace") ? v.user : undefined };
  },
  run(v, guard, preview) {
    const [path, body] = requestOf(v);
    return guard.call("PUT", `${path}&replace=${Boolean(current || preview.confirm)}`, body);
  },
});

/** @type {(choices: Choices, current?: Record<string, string>) => object} current is the permission to change */
export function setPermission(choices, current) {
  const pattern = (key, label, hint) => ({ key, label, hint, value: current?.[key], patterns: (v) => patternsIn(choices.streams ?? [], v.vhost) });
  return {
    label: current ? "Change" : "Grant permission",
    title: current ? `Change the permission of ${current.user} in ${current.vhost}` : "Grant a permission",
    fields: [
      ...ownerFields(choices, current),
      pattern("read", "Read"),
      pattern("write", "Write"),
      pattern("configure", "Configure", "Each is a regular expression for stream names. Use .* for all. An empty one allows nothing. Configure lets the user create and delete them."),
      { key: "groups", label: "Kafka groups", value: current?.groups, hint: groupsHint },
    ],
    command: ({ user, vhost, ...patterns }) => command("permission set", [user || "USER", vhost], patterns) + (patterns.read ? "" : " --read ''"),
    ...replacement(({ user, vhost, groups, ...patterns }) => [url("/api/v1/permission", { vhost, user }), { ...patterns, ...(groups && { groups }) }], current),
  };
}

export const clearPermission = ({ user, vhost }) => ({
  label: "Clear",
  title: `Clear the permission of ${user} in ${vhost}`,
  danger: true,
  command: () => command("permission clear", [user, vhost]),
  preview: (_, guard) => guard.check("DELETE", url("/api/v1/permission", { vhost, user })).then(() => ({})),
  run: (_, guard) => guard.call("DELETE", url("/api/v1/permission", { vhost, user })),
});

/** @typedef {{user: string, vhost: string, exchange: string, write: string, read: string}} TopicPermission */

/** @type {(choices: Choices, current?: TopicPermission) => object} */
export const setTopicPermission = (choices, current) => ({
  label: current ? "Change" : "Limit keys",
  title: current ? `Change the keys of ${current.user} on ${current.exchange}` : "Limit a user's keys on a topic exchange",
  fields: [
    ...ownerFields(choices, current),
    { key: "exchange", label: "Exchange", required: true, ...(current && { options: [current.exchange] }) },
    { key: "write", label: "Write", value: current?.write },
    { key: "read", label: "Read", value: current?.read, hint: "Each is a regular expression for keys, and may have {username} and {vhost}. Use .* for all." },
  ],
  command: ({ user, vhost, ...patterns }) => command("permission topic set", [user || "USER", vhost], patterns) + (patterns.read ? "" : " --read ''"),
  ...replacement(({ user, vhost, ...patterns }) => [url("/api/v1/topic-permission", { vhost, user }), patterns], current),
});

/** @param {TopicPermission} permission */
export const clearTopicPermission = ({ user, vhost, exchange }) => ({
  label: "Clear",
  title: `Let ${user} use every key of ${exchange} in ${vhost}`,
  danger: true,
  command: () => command("permission topic clear", [user, vhost], { exchange }),
  preview: (_, guard) => guard.check("DELETE", url("/api/v1/topic-permission", { vhost, user, exchange })).then(() => ({})),
  run: (_, guard) => guard.call("DELETE", url("/api/v1/topic-permission", { vhost, user, exchange })),
});

export const addVHost = () => ({
  label: "Add virtual host",
  title: "Add a virtual host",
  fields: [nameField],
  command: (v) => command("vhost add", [v.name || "NAME"]),
  run: (v) => call("POST", "/api/v1/vhosts", v),
});

export const deleteVHost = ({ name, streams }) => ({
  label: "Delete",
  title: `Delete virtual host ${name}`,
  danger: true,
  command: () => command("vhost delete", [name]),
  preview: async () => ({ text: `This deletes the virtual host with ${counted(streams, "stream")} and all their messages. ${await outlook()}`, confirm: name }),
  run: () => call("DELETE", url("/api/v1/vhost", { vhost: name })),
});
