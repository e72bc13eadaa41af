// The frame of the console: navigation, health, and the view that the address names.
import { session, signOut } from "./lib/api.js";
import { Dialogs } from "./lib/dialog.js";
import { visible } from "./lib/format.js";
import { html, render, useLayoutEffect, useRef, useState } from "./lib/html.js";
import { paused } from "./lib/live.js";
import { badge, Heading } from "./lib/parts.js";
import { href, route } from "./lib/route.js";
import { ThemeSwitch } from "./lib/theme.js";
import { Bucket } from "./views/bucket.js";
import { Connections } from "./views/connections.js";
import { Consumer } from "./views/consumer.js";
import { Consumers, Group } from "./views/groups.js";
import { Events } from "./views/events.js";
import { Exchange } from "./views/exchanges.js";
import { ClusterHealth, Readiness } from "./views/health.js";
import { Messages, SuperMessages } from "./views/messages.js";
import { Audit, Mirrors } from "./views/mirrors.js";
import { Nodes } from "./views/nodes.js";
import { Overview } from "./views/overview.js";
import { Policies } from "./views/policies.js";
import { Chunks, Segments } from "./views/segments.js";
import { SignIn } from "./views/signin.js";
import { Stream } from "./views/stream.js";
import { Streams } from "./views/streams.js";
import { SuperStream } from "./views/superstreams.js";
import { Users } from "./views/users.js";

// A view with a parent has no entry in the navigation. right is a field of the session.
const views = [
  { path: "overview", title: "Overview", View: Overview },
  { path: "streams", title: "Streams", View: Streams },
  { path: "stream", title: "Stream", View: Stream, parent: "streams" },
  { path: "messages", title: "Messages", View: Messages, parent: "streams" },
  { path: "segments", title: "Segments", View: Segments, parent: "streams" },
  { path: "chunks", title: "Chunks", View: Chunks, parent: "streams" },
  { path: "super-stream", title: "Super stream", View: SuperStream, parent: "streams" },
  { path: "super-messages", title: "Messages", View: SuperMessages, parent: "streams" },
  { path: "exchange", title: "Exchange", View: Exchange, parent: "streams" },
  { path: "policies", title: "Policies", View: Policies },
  { path: "mirrors", title: "Mirrors", View: Mirrors, right: "monitor" },
  { path: "audit", title: "Promotion check", View: Audit, parent: "mirrors", right: "administrator" },
  { path: "bucket", title: "Tiered storage", View: Bucket, right: "administrator" },
  { path: "consumers", title: "Consumers", View: Consumers },
  { path: "consumer", title: "Consumer", View: Consumer, parent: "consumers" },
  { path: "group", title: "Group", View: Group, parent: "consumers" },
  { path: "connections", title: "Connections", View: Connections },
  { path: "nodes", title: "Nodes", View: Nodes, right: "monitor" },
  { path: "users", title: "Users", View: Users, right: "administrator" },
  { path: "events", title: "Audit log", View: Events, right: "monitor" },
];
const missing = { title: "No such page", View: () => html`<${Heading} title="No such page" note="The address is wrong, or your tags don't allow this page." />` };

function Sidebar({ user, entries, current }) {
  const isPaused = paused.use();
  const [open, setOpen] = useState(false); // on small screens
  return html`
    <header>
      <a class="brand" href="#/"><img src="/page/icon.svg" alt="" />Millrace</a>
      <button class="menu" aria-expanded=${String(open)} onClick=${() => setOpen(!open)}>Menu</button>
      <nav aria-label="Pages" onClick=${() => setOpen(false)}>
        ${entries.map((v) => html`<a href=${href(v.path)} aria-current=${v.path === current ? "page" : undefined}>${v.title}</a>`)}
      </nav>
      <div class="account">
        <p><b>${user.user}</b> on ${user.node} ${user.read_only && badge("plain", "read-only")}</p>
        <button onClick=${() => paused.set(!isPaused)}>${isPaused ? "Resume updates" : "Pause updates"}</button>
        <${ThemeSwitch} />
        <button onClick=${signOut}>Sign out</button>
      </div>
    </header>`;
}

function Console({ user }) {
  const { view, params } = route.use();
  const allowed = views.filter((v) => !v.right || user[v.right]);
  const { View, title, parent } = allowed.find((v) => v.path === view) ?? missing;
  const at = { vhost: params.vhost ?? "/", stream: params.stream };
  const place = href(view, { ...at, name: params.name });
  const main = useRef();
  useLayoutEffect(() => {
    document.title = visible([params.name, params.stream, title, "Millrace"].filter(Boolean).join(" · "));
    main.current.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [place]);
  return html`
    <div class="console">
      <${Sidebar} user=${user} entries=${allowed.filter((v) => !v.parent)} current=${parent ?? view} />
      <main ref=${main} tabindex="-1">
        ${paused.use() && html`<p class="notice warning">Updates are paused. Health and figures may be out of date.</p>`}
        <${user.monitor ? ClusterHealth : Readiness} />
        <${View} key=${place} user=${user} params=${params} at=${at} />
        <${Dialogs} />
      </main>
    </div>`;
}

function App() {
  const user = session.use();
  return user ? html`<${Console} key=${user.token} user=${user} />` : html`<${SignIn} />`;
}

// The key "/" moves to the first filter.
addEventListener("keydown", (event) => {
  const filter = document.querySelector("input[type=search]");
  if (event.key !== "/" || !filter || event.target.closest("input, select, dialog")) return;
  event.preventDefault();
  filter.focus();
});

render(html`<${App} />`, document.getElementById("app"));
