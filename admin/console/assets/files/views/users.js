import {
  addUser, addVHost, changePassword, changeTags, clearPermission, clearTopicPermission, deleteUser, deleteVHost, setPermission, setTopicPermission,
} from "../actions/users.js";
import { actionButton } from "../lib/dialog.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { Card, Heading } from "../lib/parts.js";
import { buttons, number, Table, text } from "../lib/table.js";
import { useStreamNames } from "../lib/topics.js";

const nameOf = (row) => row.name;
/** @param {import("../actions/users.js").User} user */
const loginsOf = ({ password, scram = [] }) => (password ? ["password", ...scram] : scram).join(", ") || "certificate";
const pattern = (expression) => (expression ? html`<code>${expression}</code>` : html`<small>nothing</small>`);
const limitsColumn = text("Quotas", (row) => Object.entries(row.limits ?? {}).map((pair) => pair.join(" ")).join(", "));

const userColumns = [
  text("Name", nameOf),
  text("Tags", (u) => u.tags.join(", ")),
  text("Login", loginsOf),
  limitsColumn,
  buttons((u) => [changeTags, changePassword, deleteUser].map((action) => actionButton(action(u)))),
];
const permissionColumns = (choices) => [
  text("User", (p) => p.user),
  text("Virtual host", (p) => p.vhost),
  text("Configure", (p) => p.configure, pattern, "Streams that the user may create and delete"),
  text("Write", (p) => p.write, pattern, "Streams that the user may publish to"),
  text("Read", (p) => p.read, pattern, "Streams that the user may consume"),
  text("Kafka groups", (p) => p.groups ?? ".*", pattern, "Groups that the user may join, commit to and delete"),
  buttons((p) => [actionButton(setPermission(choices, p)), actionButton(clearPermission(p))]),
];
const topicColumns = (choices) => [
  text("User", (p) => p.user),
  text("Virtual host", (p) => p.vhost),
  text("Exchange", (p) => p.exchange),
  text("Write", (p) => p.write, pattern, "Routing keys that the user may publish with"),
  text("Read", (p) => p.read, pattern, "Keys that the user may bind"),
  buttons((p) => [actionButton(setTopicPermission(choices, p)), actionButton(clearTopicPermission(p))]),
];
const vhostColumns = [text("Name", nameOf), number("Streams", (v) => v.streams), limitsColumn, buttons((v) => actionButton(deleteVHost(v)))];

export function Users() {
  const [users, permissions, topics, vhosts] = ["users", "permissions", "topic-permissions", "vhosts"].map((list) => useLive(`/api/v1/${list}`));
  const choices = { users: users.data?.map(nameOf), vhosts: vhosts.data?.map(nameOf), streams: useStreamNames() };
  const [add, grant, limit] = [addUser, setPermission, setTopicPermission].map((action, i) => (
    Object.values(choices).every(Boolean) && actionButton(action(choices), i === 0 ? "primary" : "")));
  return html`
    <${Heading} title="Users">${add}<//>
    <${Card} from=${users}>${(rows) => html`<${Table} name="users" rows=${rows} columns=${userColumns} rowKey=${nameOf} />`}<//>
    <${Card} title="Permissions" tools=${grant} from=${permissions}>
      ${(rows) => html`<${Table} name="permissions" rows=${rows} columns=${permissionColumns(choices)} rowKey=${(p) => `${p.vhost}\0${p.user}`} />`}
    <//>
    <${Card} title="Topic permissions" tools=${limit} from=${topics}>
      ${(rows) => html`<${Table} name="topic permissions" rows=${rows} columns=${topicColumns(choices)} rowKey=${(p) => `${p.vhost}\0${p.user}\0${p.exchange}`} />`}
    <//>
    <${Card} title="Virtual hosts" tools=${actionButton(addVHost())} from=${vhosts}>
      ${(rows) => html`<${Table} name="virtual hosts" rows=${rows} columns=${vhostColumns} rowKey=${nameOf} />`}
    <//>`;
}
