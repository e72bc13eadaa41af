import { deletePolicy, kindOf, setPolicy } from "../actions/policies.js";
import { actionButton } from "../lib/dialog.js";
import { age, bytes, count } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { Card, Heading } from "../lib/parts.js";
import { useOwnVHosts } from "../lib/rights.js";
import { buttons, number, Table, text } from "../lib/table.js";
import { useStreamNames } from "../lib/topics.js";

const formats = { "max-age": age, "max-length-bytes": (size) => bytes(Number(size)) };

/** @param {import("../actions/policies.js").Policy} policy */
const definitionOf = (policy) => Object.entries(policy.definition)
  .map(([key, value]) => `${key} ${Object.hasOwn(formats, key) ? formats[key](value) : typeof value === "string" ? value : JSON.stringify(value)}`).join(", ");

export function Policies() {
  const [vhosts, streams] = [useOwnVHosts(), useStreamNames() ?? []];
  const columns = [
    text("Name", (p) => p.name),
    text("Virtual host", (p) => p.vhost),
    text("Kind", kindOf),
    text("Pattern", (p) => p.pattern, (pattern) => html`<code>${pattern}</code>`),
    number("Priority", (p) => p.priority),
    text("Definition", definitionOf, (words, p) => html`${words}${p.passed_over && html` <small>Not for streams: ${p.passed_over}</small>`}`),
    number("Topics", (p) => p.topics, (n, p) => html`${count(n)}${p.spared_topics && html`<br /><small>spares ${count(p.spared_topics)}</small>`}`,
      "The streams and super streams that it affects. It spares those that are compact, or have their own limits."),
    buttons((p) => vhosts.includes(p.vhost) && [actionButton(setPolicy(p.operator, [], streams, p)), actionButton(deletePolicy(p))]),
  ];
  return html`
    <${Heading} title="Policies" note="A policy sets the retention of the streams whose names match. An operator policy caps it.">
      ${vhosts.length > 0 && [actionButton(setPolicy(true, vhosts, streams)), actionButton(setPolicy(false, vhosts, streams), "primary")]}
    <//>
    <${Card} from=${useLive("/api/v1/policies")}>
      ${(rows) => html`
        <${Table} name="policies" rows=${rows} columns=${columns} rowKey=${(p) => `${p.vhost}\0${p.operator}\0${p.name}`} empty="There are no policies yet." />`}
    <//>`;
}
