import { closeConnection } from "../actions/nodes.js";
import { actionButton } from "../lib/dialog.js";
import { count, rate } from "../lib/format.js";
import { html, useMemo, useRef } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Card, Heading, protocolBadge } from "../lib/parts.js";
import { buttons, number, Table, text } from "../lib/table.js";
import { foldPartitions, topicLink, useSuperOf } from "../lib/topics.js";

const streamsShown = 3;
const keyOf = (c) => `${c.node} ${c.connection ?? c.name}`;
const clientOf = ({ client_properties: p }) => [p?.connection_name, p?.product, p?.version].filter(Boolean).join(" · ");

// useRates compares a counter in two successive answers, and returns each connection's rate.
function useRates(data, counter) {
  const previous = useRef({ totals: new Map() });
  return useMemo(() => {
    const [before, now] = [previous.current, { totals: new Map(), at: performance.now() / 1000 }];
    for (const item of data?.items ?? []) now.totals.set(keyOf(item), (now.totals.get(keyOf(item)) ?? 0) + item[counter]);
    previous.current = now;
    const known = [...now.totals].filter(([key, total]) => total >= before.totals.get(key));
    return new Map(known.map(([key, total]) => [key, (total - before.totals.get(key)) / (now.at - before.at)]));
  }, [data]);
}

const client = (_, c) => html`
  ${clientOf(c) || "unnamed"} ${protocolBadge(c)} ${c.tls && badge("plain", "TLS")}
  ${c.blocked && badge("warning", "blocked")}<br /><small>${c.name}</small>`;

/**
 * Makes a column of the topics that each connection uses. The filter and the CSV get all of them.
 * @param {string} name
 * @param {{items: {stream: string}[]}} [data] publishers or consumers
 * @param {ReturnType<typeof useSuperOf>} superOf
 */
function streamsColumn(name, data, superOf) {
  const byConnection = Map.groupBy(data?.items ?? [], keyOf);
  const streamsOf = (c) => foldPartitions([...new Set(byConnection.get(keyOf(c))?.map((item) => item.stream))].map((stream) => ({ vhost: c.vhost, name: stream })), superOf, () => ({}));
  const names = (topics) => topics.map((topic) => topic.name).join(", ");
  function show(_, c) {
    const streams = streamsOf(c);
    if (streams.length === 0) return "–";
    const more = streams.length - streamsShown;
    return html`
      ${streams.slice(0, streamsShown).map((stream) => html`<div>${topicLink(stream)}</div>`)}
      ${more > 0 && html`<small title=${names(streams.slice(streamsShown))}>and ${count(more)} more</small>`}`;
  }
  return text(name, (c) => names(streamsOf(c)), show);
}

export function Connections() {
  const [publishers, consumers] = [useLive("/api/v1/publishers").data, useLive("/api/v1/consumers").data];
  const [published, delivered] = [useRates(publishers, "published"), useRates(consumers, "consumed")];
  const superOf = useSuperOf();
  const columns = [
    text("Client", (c) => `${clientOf(c)} ${c.name}`, client),
    text("User", (c) => (c.vhost === "/" ? c.user : `${c.user} in ${c.vhost}`)),
    text("Node", (c) => c.node),
    streamsColumn("Publishes to", publishers, superOf),
    streamsColumn("Reads", consumers, superOf),
    number("In", (c) => published.get(keyOf(c)), rate, "Messages published per second"),
    number("Out", (c) => delivered.get(keyOf(c)), rate, "Messages delivered per second"),
    buttons((c) => actionButton(closeConnection(c))),
  ];
  return html`
    <${Heading} title="Connections" />
    <${Card} from=${useLive("/api/v1/connections")}>
      ${({ items }) => html`<${Table} name="connections" rows=${[...items]} columns=${columns} rowKey=${keyOf} />`}
    <//>`;
}
