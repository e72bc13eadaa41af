import { deletePolicy, kindOf, setPolicy } from "../actions/policies.js";
import { actionButton } from "../lib/dialog.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { Card, Heading } from "../lib/parts.js";
import { buttons, number, Table, text } from "../lib/table.js";

/** @param {import("../actions/policies.js").Policy} policy */
const definitionOf = (policy) => Object.entries(policy.definition)
  .map(([key, value]) => `${key} ${typeof value === "string" ? value : JSON.stringify(value)}`).join(", ");

const columns = [
  text("Name", (p) => p.name),
  text("Virtual host", (p) => p.vhost),
  text("Kind", kindOf),
  text("Pattern", (p) => p.pattern, (pattern) => html`<code>${pattern}</code>`),
  number("Priority", (p) => p.priority),
  text("Definition", definitionOf, (words, p) => html`${words}${p.passed_over && html` <small>Not for streams: ${p.passed_over}</small>`}`),
  number("Streams", (p) => p.streams),
  buttons((p) => [actionButton(setPolicy(p.operator, [], p)), actionButton(deletePolicy(p))]),
];

export function Policies() {
  const vhosts = useLive("/api/v1/vhosts", 10_000).data?.map((v) => v.name);
  return html`
    <${Heading} title="Policies" note="A policy sets the retention of the streams whose names match. An operator policy caps it.">
      ${vhosts && [actionButton(setPolicy(true, vhosts)), actionButton(setPolicy(false, vhosts), "primary")]}
    <//>
    <${Card} from=${useLive("/api/v1/policies")}>
      ${(rows) => html`
        <${Table} name="policies" rows=${rows} columns=${columns} rowKey=${(p) => `${p.vhost}\0${p.operator}\0${p.name}`} empty="There are no policies yet." />`}
    <//>`;
}
