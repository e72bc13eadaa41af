import { drain, undrain } from "../actions/nodes.js";
import { actionButton } from "../lib/dialog.js";
import { bytes, command, count, counted } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { badge, Bar, Card, Command, Facts, Failure, Heading, Loaded, time } from "../lib/parts.js";

export function Disk({ name, disk }) {
  const { free_bytes: free, total_bytes: total, alarm_below_bytes: alarm, level } = disk;
  const problem = disk.failed || disk.error;
  if (problem) return html`<p class="notice critical">${name}: ${problem}</p>`;
  return html`
    <div class="gauge">
      <p><b>${name} ${["low", "alarm"].includes(level) && badge("warning", level)}</b><span>${bytes(free)} free of ${bytes(total)}</span></p>
      <${Bar} label="${bytes(total - free)} used" whole=${total} parts=${[total - free]} lines=${disk.watched ? [{ at: total - alarm }] : []} />
      ${disk.watched && html`<small>Publishers stop at the line: ${bytes(alarm)} free.</small>`}
    </div>`;
}

const statusFacts = (s) => [
  ["Connections", count(s.connections)],
  ["Memory", `${bytes(s.health.memory_used_bytes)} of ${bytes(s.health.memory_limit_bytes)}`],
  ["Open descriptors", count(s.descriptors)],
  ["Started", time(s.started)],
  ["Data directory", s.data_dir],
  ...(s.certificates ?? []).map((c) => [`Certificate for ${c.for} ends`, time(c.ends)]),
];

function Node({ member: m, status }) {
  const title = html`
    ${m.node} ${m.stale ? badge("critical", "stale") : badge(m.state === "up" ? "good" : "critical", m.state)}
    ${m.draining && badge("warning", "drained")}${m.leaving && badge("warning", "leaving")}`;
  const role = m.voter ? "voter" : "non-voter";
  return html`
    <${Card} title=${title} tools=${actionButton(m.draining ? undrain(m) : drain(m))}>
      <${Facts} list=${[
        ["Leads", `${count(m.leaders)} of its ${counted(m.replicas, "stream")}`],
        ["Role in raft", m.leader ? "leader" : role],
        ["Version", m.version ?? "–"],
        m.rack && ["Rack", m.rack],
        ["Advertised", m.addresses.stream],
        m.addresses.kafka && ["Advertised to Kafka", m.addresses.kafka],
        m.addresses.kafka_tls && ["Advertised to Kafka, TLS", m.addresses.kafka_tls],
        ...(status ? statusFacts(status) : []),
      ]} />
      ${status && html`<${Disk} name="Disk" disk=${status.disk} />`}
    <//>`;
}

export function Nodes() {
  const cluster = useLive("/api/v1/cluster");
  const nodes = useLive("/console/nodes");
  return html`
    <${Heading} title="Nodes" note=${cluster.data && `Cluster ${cluster.data.id}, raft term ${cluster.data.term}`} />
    <${Failure} error=${nodes.error} />
    <${Loaded} from=${cluster}>${({ members }) => html`
      <div class="columns narrow" aria-busy=${String(!nodes.data && !nodes.error)}>
        ${members.map((m) => html`<${Node} key=${m.node} member=${m} status=${nodes.data?.items.find((s) => s.node === m.node)} />`)}
      </div>`}
    <//>
    <${Card} title="Can clients reach the advertised addresses?">
      <p class="muted">That depends on the client's network. Run this on a client's machine:</p>
      <${Command} text=${command("check advertised")} />
    <//>
    <p class="legend"><a href="/metrics">Metrics</a><a href="/metrics/streams">Metrics by stream</a><a href="/api/v1/openapi.yaml">HTTP API</a></p>`;
}
