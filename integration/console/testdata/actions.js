// Every action, by keyboard. The HTTP API or the next page shows whether it has worked.
import assert from "node:assert/strict";
import { api, button, open, page, row, see } from "./browser.js";

const dialog = page.locator("dialog");
const submit = dialog.locator("[type=submit]");
const commands = [];
export const shownCommands = () => commands;

// act runs the action behind a button. "ends" is the text of a dialog that stays open, and "refuses" that of
// one whose preview fails. "leadsTo" is the title of the next dialog.
/**
 * @param {import("playwright-core").Locator | null} opener nothing if the dialog is open
 * @param {string} command
 * @param {{fill?: Record<string, string>, choose?: Record<string, string>} & Partial<Record<"tick" | "confirm" | "leadsTo", string>>
 *   & Partial<Record<"warns" | "ends" | "refuses", string | RegExp>>} [how]
 */
export async function act(opener, command, { fill = {}, choose = {}, tick, warns, confirm, ends, refuses, leadsTo } = {}) {
  await opener?.press("Enter");
  for (const [label, value] of Object.entries(fill)) await dialog.getByLabel(label, { exact: true }).fill(value);
  for (const [label, value] of Object.entries(choose)) await dialog.getByLabel(label, { exact: true }).selectOption(value);
  if (tick) await dialog.getByRole("checkbox", { name: new RegExp(`^${tick}`) }).press("Space");
  if (warns) await dialog.getByText(warns).waitFor();
  if (confirm) {
    await dialog.getByLabel("to confirm").fill(`${confirm}x`);
    assert(await submit.isDisabled(), "a wrong name confirms the action");
    await dialog.getByLabel("to confirm").fill(confirm);
  }
  assert.equal(await dialog.locator("code").innerText(), `millrace ${command}`);
  commands.push(`millrace ${command.replace(/'.*?'/g, "quoted")}`);
  if (!refuses) await dialog.locator("[type=submit]:enabled").press("Enter");
  if (leadsTo) return dialog.getByRole("heading", { name: leadsTo }).waitFor();
  if (ends ?? refuses) {
    await dialog.getByText(ends ?? refuses).waitFor();
    assert(!refuses || await submit.isDisabled(), "the action may run although its preview has failed");
    await page.keyboard.press("Escape");
  }
  await dialog.waitFor({ state: "detached" });
}

export async function streamActions() {
  await open("streams");
  await act(button("Create stream"), "stream create new --max-bytes much", { fill: { Name: "new", "Size limit": "much" }, refuses: "is not a size" });
  assert.equal(await page.locator(":focus").innerText(), "Create stream");
  await act(button("Create stream"), "stream create new --max-bytes 2GiB --max-age 2w --replicas 1", {
    fill: { Name: "new", "Size limit": "2GiB", "Age limit": "2w", Replicas: "1" },
  });
  await row("streams", /new.*1 of 1.*2.1 GB, 14d/).waitFor();
  await open("segments?stream=orders");
  await act(button("Verify"), "segment verify orders", { ends: "No corruption" });
  await open("stream?stream=sensor-5");
  await act(button("Change retention"), "stream retention sensor-5 --set max-bytes=30kB --set max-age=none", {
    fill: { "Size limit": "30kB", "Age limit": "" }, warns: /deletes [\d,]+ messages/, confirm: "sensor-5",
  });
  await see(/Size limit\s*30.0 kB set on the stream\s*Age limit\s*none set on the stream/);
  const to = (await api("streams/%2F/sensor-5")).leader === "n3" ? "n2" : "n3";
  await act(button("Move leader"), `replica transfer sensor-5 ${to}`, { choose: { "New leader": to } });
  assert.equal((await api("streams/%2F/sensor-5")).leader, to);
  await open("stream?stream=invoices-eu");
  await act(button("Delete stream"), "stream delete invoices-eu", { warns: /super stream "invoices" goes from/, confirm: "invoices-eu" });
  assert.equal((await api("streams/%2F/invoices-eu")).code, "stream_missing");
  const [{ id }] = (await api("deleted-streams")).streams;
  await act(button("Undelete"), `stream undelete invoices-eu --id ${id} --as back`, { fill: { "New name": "back" }, warns: "brings back 1 stream" });
  await row("streams", /back.*300/).waitFor();
  await open("messages?stream=back&offset=0");
  await act(button("Publish"), "publish back --properties region=eu --properties subject=a=b", { fill: { Body: "two\nlines", Properties: "region=eu\nsubject=a=b\n" } });
  await page.locator(".message summary", { hasText: /300.*two lines/ }).press("Enter");
  await see(/subject: "a=b".*region: "eu"/);
  await act(button("Publish"), "publish back --routing-key k1 --store-key", { fill: { Body: "keyed", Key: "k1" } });
  await page.getByTitle("Key k1").waitFor();
}

export async function superStreamActions() {
  await open("streams");
  await act(button("Create stream"), "stream create lanes --binding-keys a,b", { fill: { Name: "lanes", "Binding keys": "a, b" } });
  await row("streams", "lanes").locator("a").press("Enter");
  await see("lanes-b");
  await act(button("Add partitions"), "stream grow lanes --binding-keys c", { fill: { "Binding keys": "c" }, warns: "adds lanes-c", confirm: "lanes" });
  await row("partitions", "lanes-c").waitFor();
  await act(button("Delete super stream"), "super delete lanes", { warns: "3 partitions", confirm: "lanes" });
  assert.equal((await api("streams/%2F/lanes-b")).code, "stream_missing");
}

export async function consumerActions() {
  await open("consumers");
  await act(button("Set offset", row("groups", "billing")), "tracking set orders billing next", {
    fill: { "New position": "next" }, warns: "from 499 to 1,999. The consumer will skip 1,500 messages", confirm: "billing",
  });
  await row("groups", /billing.*caught up/).waitFor();
  await act(button("Delete", row("groups", "bytes")), "tracking delete orders Ynl0ZXP/ --base64", { warns: "1,200", confirm: "bytes\ufffd" });
  await row("groups", "bytes").waitFor({ state: "detached" });
}

export async function nodeActions() {
  await open("connections");
  const { name } = (await api("connections")).items.find((c) => c.client_properties.connection_name === "unwanted");
  await act(button("Close", row("connections", "unwanted")), `connection close '${name}' --node n1`);
  await row("connections", "unwanted").waitFor({ state: "detached" });
  await open("nodes");
  await act(page.getByTitle("Drain n3"), "node drain n3");
  await act(button("Undrain"), "node undrain n3");
  await page.getByTitle("Drain n3").waitFor();
  await open("events");
  await row("events", /guest closed the connection.*http\s*n2/).waitFor();
}

export async function mirrorActions() {
  await open("mirrors");
  await row("mirrors", /copied.*overtaken.*offsets 1 to 4/).waitFor();
  await act(button("Accept gap"), "mirror resume old --stream copied --accept gap", { warns: "for good", confirm: "copied" });
  await row("mirrors", /copied.*caught up\s*6/).waitFor();
  await act(button("Promote"), "mirror promote old", { warns: "opens 1 stream", confirm: "old" });
  await see("There are no feeds");
}

export async function policyActions() {
  await open("policies");
  await act(button("Add policy"), "policy set sensors '^sensor-' --max-age 2w", {
    fill: { Name: "sensors", Pattern: "^sensor-", "Age limit": "2w" }, warns: "No retention is shortened",
  });
  await row("policies", /sensors.*max-age 14d\s*12/).waitFor();
  await act(page.getByTitle("Change policy sensors"), "policy set sensors '^sensor-' --max-bytes 1GB --max-age 14d --priority 3", {
    fill: { "Size limit": "1GB", Priority: "3" }, warns: /and 7 more: 1.0 GB and 14d instead of 14d/, confirm: "sensors",
  });
  await open("stream?stream=sensor-6");
  await page.getByText("by policy").first().waitFor();
  await open("policies");
  await act(page.getByTitle("Delete policy sensors"), "policy delete sensors", { warns: "Shorter retention", confirm: "sensors" });
  assert.deepEqual(await api("policies"), []);
}

export async function userActions() {
  const password = (text) => ({ "New password": text, "Repeat the password": text });
  await open("users");
  await page.getByTitle("Delete user guest").press("Enter");
  await dialog.getByText("last administrator").waitFor();
  await page.keyboard.press("Escape");
  await act(button("Add user"), "user add ann --tags management", { fill: { Name: "ann", ...password("first") }, tick: "management", leadsTo: "Grant a permission" });
  await page.keyboard.press("Escape");
  await act(page.getByTitle("Set the tags of ann"), "user tags ann management monitoring", { tick: "monitoring" });
  await row("users", "management, monitoring").waitFor();
  await act(page.getByTitle("Set the password of ann"), "user passwd ann --scram", { fill: password("second"), tick: "allow logins by SCRAM" });
  await row("users", "password, SCRAM-SHA-256, SCRAM-SHA-512").waitFor();
  await act(button("Add virtual host"), "vhost add shop", { fill: { Name: "shop" } });
  await row("virtual hosts", "shop").waitFor();
  await act(button("Grant permission"), "permission set ann shop --read '.*'", { choose: { User: "ann", "Virtual host": "shop" }, fill: { Read: ".*" } });
  assert.deepEqual(await api("permissions?user=ann"), [{ user: "ann", vhost: "shop", configure: "", write: "", read: ".*", groups: "^ann$" }]);
  await act(button("Change", row("permissions", "ann")), "permission set ann shop --read '.*' --groups billing", { fill: { "Kafka groups": "billing" } });
  await row("permissions", "billing").waitFor();
  await act(button("Clear", row("permissions", "ann")), "permission clear ann shop");
  assert.deepEqual(await api("permissions?user=ann"), []);
  await act(button("Limit keys"), "permission topic set ann shop --exchange amq.topic --read '.*'", {
    choose: { User: "ann", "Virtual host": "shop" }, fill: { Exchange: "amq.topic", Read: ".*" },
  });
  assert.deepEqual(await api("topic-permissions"), [{ user: "ann", vhost: "shop", exchange: "amq.topic", write: "", read: ".*" }]);
  await act(button("Clear", row("topic permissions", "ann")), "permission topic clear ann shop --exchange amq.topic");
  assert.deepEqual(await api("topic-permissions"), []);
  await act(page.getByTitle("Delete virtual host shop"), "vhost delete shop", { confirm: "shop" });
  await act(page.getByTitle("Delete user ann"), "user delete ann", { confirm: "ann" });
  assert.deepEqual([...await api("users"), ...await api("vhosts")].map((x) => x.name), ["guest", "/"]);
}
