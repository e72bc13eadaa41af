// The records, members and connections of Kafka's clients.
import assert from "node:assert/strict";
import { api, button, open, page, row, see } from "./browser.js";
import { audit } from "./pages.js";

const desktop = { width: 1280, height: 900 };

/** @param {string[]} names the headings of the message list, each of which must stand above its column */
async function seeHeadings(names) {
  await page.setViewportSize(desktop);
  assert.deepEqual(await page.locator(".message-headings > *").allInnerTexts(), names);
  const edges = await page.locator(".message-headings, .message > summary").evaluateAll((lines) => (
    lines.map((line) => [...line.children].map((cell) => Math.round(cell.getBoundingClientRect().left)))));
  for (const line of edges) assert.deepEqual(line, edges[0]);
}

export async function kafkaKeys() {
  await open("messages?stream=orders");
  await see("messages, newest first");
  await seeHeadings(["Offset", "Stored", "Body", "Size"]);
  await open("super-messages?name=payments");
  await see("5 messages, newest first");
  await seeHeadings(["Partition", "Offset", "Stored", "Record time", "Key", "Body", "Size"]);
  const keys = ["", "<img src=x>\\u202esredro", `${"long".repeat(32)}…`, "0x00000007", "customer-7"];
  assert.deepEqual(await page.locator(".message .message-key").allInnerTexts(), keys);
  await audit("kafka-keys");
}

/** @param {string} address that the node n1 advertises to Kafka's clients */
export async function kafkaMember(address) {
  await page.setViewportSize(desktop);
  await open("nodes");
  await see(new RegExp(`Advertised to Kafka\\s*${address}`));
  await open("consumer?stream=payments-0&name=ledger");
  await see("A member of the Kafka group has this partition");
  await row("members", /ledger-1\s*Kafka.*active/).waitFor();
  await row("subscriptions", /ledger-1\s*Kafka\s*n\d[\s–]*$/).waitFor(); // it has no counters of its own
  await open("consumers");
  await row("groups", /payments.*Kafka classic/).getByRole("link", { name: "ledger" }).click();
  const member = row("members", /ledger-1\s*Kafka\s*Kafka classic\s*127\.0\.0\.1\s*payments-0; payments-1/);
  await member.waitFor();
  await row("assignments", /payments-0\s*ledger-1/).waitFor();
  await member.getByRole("link", { name: "ledger-1" }).click();
  await row("connections", /ledger-1 · kgo.*Kafka.*payments/).first().waitFor();
}

export async function kafkaConfigs() {
  await open("stream?stream=altered");
  await see(/Age limit\s*30d by its Kafka configs/s);
  await see(/compression\.type\s*lz4\s*retention\.ms\s*2592000000/);
  await see(/Kafka batches\s*packed\s*by its Kafka configs/);
}

export async function compactTopic() {
  const dialog = page.locator("dialog");
  await open("policies");
  await button("Add policy").press("Enter");
  for (const [label, text] of [["Name", "all"], ["Pattern", "^table"], ["Age limit", "1h"]]) await dialog.getByLabel(label, { exact: true }).fill(text);
  await see(/No policy limits a compact topic, so it spares .?table/);
  await page.keyboard.press("Escape");

  await open("stream?stream=cleaned");
  await see(/keeps each key's last record\s*0 B not compacted yet/);
  await open("stream?stream=table");
  await see("No space is reclaimed");
  await audit("compact-topic");
  await button("Change retention").press("Enter");
  await dialog.getByLabel("Size limit").fill("1GB");
  await dialog.locator(".finding[data-kind=compact]").waitFor();
  assert.equal((await api("streams/%2F/table/retention")).max_bytes, 0);
  await dialog.getByLabel("Accept compact").press("Space");
  await dialog.locator("[type=submit]:enabled").press("Enter");
  await dialog.waitFor({ state: "detached" });
  assert.equal((await api("streams/%2F/table/retention")).max_bytes, 1e9);
}
