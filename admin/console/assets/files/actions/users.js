// Actions on users, permissions and virtual hosts. No command ever shows a password.
import { call, url } from "../lib/api.js";
import { command, counted } from "../lib/format.js";
import { outlook } from "./streams.js";

const nameField = { key: "name", label: "Name", required: true };
const passwordFields = [
  { key: "password", label: "New password", type: "password", required: true },
  { key: "again", label: "Repeat the password", type: "password", required: true },
];
const tagsField = (value) => ({ key: "tags", label: "Tags", type: "checkboxes", value, options: ["administrator", "impersonator", "kafka-alter", "management", "monitoring", "policymaker", "resume"] });
const scramField = { key: "scram", label: "Kafka clients", type: "checkboxes", value: [], options: ["allow logins by SCRAM"] };
const endsSessions = async () => ({ text: "A change signs the user out of the console." });

function passwordOf(v) {
  if (v.password !== v.again) throw new Error("The two passwords differ.");
  return v.password;
}

/** @typedef {{name: string, tags: string[], password: boolean, scram?: string[]}} User An entry of /api/v1/users. */

/** A node of an older release refuses the field, so it is left out unless it is set. @type {(v: {scram?: string[]}) => true | undefined} */
const wantsScram = (v) => (v.scram?.length ? true : undefined);

export const addUser = () => ({
  label: "Add user",
  title: "Add a user",
  fields: [nameField, ...passwordFields, scramField, tagsField([])],
  command: (v) => command("user add", [v.name || "NAME"], { tags: v.tags.join(","), scram: wantsScram(v) }),
  run: (v, guard) => guard.call("POST", "/api/v1/users", { name: v.name, tags: v.tags, password: passwordOf(v), scram: wantsScram(v) }),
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

// setPermission takes the names to choose from, and the permission to change, if any.
export const setPermission = (users, vhosts, current) => ({
  label: current ? "Change" : "Grant permission",
  title: current ? `Change the permission of ${current.user} in ${current.vhost}` : "Grant a permission",
  fields: [
    { key: "user", label: "User", options: users },
    { key: "vhost", label: "Virtual host", options: vhosts },
    { key: "configure", label: "Configure", value: current?.configure },
    { key: "write", label: "Write", value: current?.write },
    { key: "read", label: "Read", value: current?.read, hint: "Each is a regular expression for stream names. Use .* for all. An empty one allows nothing." },
    { key: "groups", label: "Kafka groups", value: current?.groups, hint: groupsHint },
  ],
  command: ({ user, vhost, ...patterns }) => command("permission set", [user, vhost], patterns) + (patterns.read ? "" : " --read ''"),
  run: ({ user, vhost, groups, ...patterns }, guard) => guard.call("PUT", url("/api/v1/permission", { vhost, user }), { ...patterns, ...(groups && { groups }) }),
});

export const clearPermission = ({ user, vhost }) => ({
  label: "Clear",
  title: `Clear the permission of ${user} in ${vhost}`,
  danger: true,
  command: () => command("permission clear", [user, vhost]),
  preview: (_, guard) => guard.check("DELETE", url("/api/v1/permission", { vhost, user })).then(() => ({})),
  run: (_, guard) => guard.call("DELETE", url("/api/v1/permission", { vhost, user })),
});

/** @typedef {{user: string, vhost: string, exchange: string, write: string, read: string}} TopicPermission */

/**
 * @param {string[]} users the names to choose from
 * @param {string[]} vhosts
 * @param {TopicPermission} [current] the one to change
 */
export const setTopicPermission = (users, vhosts, current) => ({
  label: current ? "Change" : "Limit keys",
  title: current ? `Change the keys of ${current.user} on ${current.exchange}` : "Limit a user's keys on a topic exchange",
  fields: [
    { key: "user", label: "User", options: users },
    { key: "vhost", label: "Virtual host", options: vhosts },
    { key: "exchange", label: "Exchange", required: true, ...(current && { options: [current.exchange] }) },
    { key: "write", label: "Write", value: current?.write },
    { key: "read", label: "Read", value: current?.read, hint: "Each is a regular expression for keys, and may have {username} and {vhost}. Use .* for all." },
  ],
  command: ({ user, vhost, ...patterns }) => command("permission topic set", [user, vhost], patterns) + (patterns.read ? "" : " --read ''"),
  run: ({ user, vhost, ...patterns }, guard) => guard.call("PUT", url("/api/v1/topic-permission", { vhost, user }), patterns),
});

/** @param {TopicPermission} permission */
export const clearTopicPermission = ({ user, vhost, exchange }) => ({
  label: "Clear",
  title: `Let ${user} use every key of ${exchange} in ${vhost}`,
  danger: true,
  command: () => command("permission topic clear", [user, vhost], { exchange }),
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
