// A deployment as operators have it: behind a proxy with TLS, with a bucket, a standby and Java's Kafka consumers.
import assert from "node:assert/strict";
import { act } from "./actions.js";
import { button, faults, open, page, row, see } from "./browser.js";
import { audit } from "./pages.js";

/** @param {string} name */
async function look(name) {
  faults.push(...await page.locator("main > [role=alert], .card [role=alert]").allInnerTexts());
  await audit(`deployed-${name}`);
  await page.setViewportSize({ width: 1280, height: 900 });
}

export async function primarySite() {
  const [cookie] = await page.context().cookies();
  assert(cookie.secure, "the session's cookie would travel without TLS");
  await open("overview");
  await page.locator("#health .site", { hasText: "Primary" }).waitFor();
  await open("bucket");
  await row("streams", /orders\s*48 partitions.*sav(ed|ing)\s*4,800/).waitFor(); // the groups keep committing
  await look("bucket");
  await open("super-stream?name=orders");
  await see(/Messages\s*4,800.*Saved\s*[\d.]+ [kM]B in 4,800 messages/);
  await look("topic");
  await open("connections");
  await row("connections", "billing-1").first().waitFor();
  await look("connections");
}

/** Each group has two members. @param {Record<string, string>} protocols by group */
export async function javaGroups(protocols) {
  await open("consumers");
  for (const [name, protocol] of Object.entries(protocols)) await row("groups", new RegExp(`${name}\\s*orders.*caught up\\s*2\\s*Kafka ${protocol}`)).waitFor();
  await look("consumers");
  for (const name of Object.keys(protocols)) {
    await open(`group?name=${name}`);
    await row("topics", "48 of 48").waitFor();
    await row("assignments", new RegExp(`orders-47\\s*${name}-\\d.*99\\s*100\\s*0`)).waitFor();
    await button("Set offsets").first().press("Enter");
    await page.getByLabel("New position").fill("first");
    await page.locator(".finding[data-kind=connected]").waitFor();
    await page.keyboard.press("Escape");
  }
  await look("group");
}

/** The dry run has a finding for each partition, which must pass the proxy's limit on headers. @param {string} name of a stopped group */
export async function rewindGroup(name) {
  await open(`group?name=${name}`);
  await see(/Members\s*0/);
  await act(button("Set offsets").first(), `tracking set orders ${name} first`, { fill: { "New position": "first" }, warns: "again in 48 partitions", confirm: name });
  await see(/Total lag\s*4,80\d/);
}

export async function publishAndFind() {
  await open("super-messages?name=orders");
  await act(button("Publish"), "publish orders --routing-key late --store-key --routing java", {
    fill: { Key: "late", Body: "correction" }, choose: { Partitioner: "java" }, warns: "The key leads to",
  });
  await open("super-messages?name=orders&key=late");
  await see("1 found in the whole super stream");
}

export async function standbySite() {
  await open("mirrors");
  await page.locator("#health .site", { hasText: "Standby" }).waitFor();
  await row("mirrors", /orders\s*48 partitions.*caught up/).waitFor();
  assert.equal(await row("mirrors").count(), 1);
  assert.equal(await page.locator("#health", { hasText: "Primary" }).getByText("Primary", { exact: true }).count(), 0);
  await look("mirrors");
  await open("super-messages?name=orders&key=late");
  await see("1 found in the whole super stream");
  assert.equal(await button("Publish").count(), 0);
  await open("consumers");
  await row("groups", /shipping\s*orders/).waitFor();
}
