// What each page must show, and the checks that all pages must pass.
import assert from "node:assert/strict";
import axe from "axe-core";
import { api, button, enter, faults, loaded, open, page, row, see } from "./browser.js";

const shots = process.env.CONSOLE_SHOTS;
const looks = [["light", 1280], ["dark", 390], ...(shots ? [["dark", 1280], ["light", 390]] : [])];

// pages lists each address with texts that prove its data has arrived.
const pages = async () => [
  ["overview", /billing\s*orders.{4,8}1,500/, "free of"],
  ["streams", "sensor-16", "2,000", "3 partitions", "amq.topic"],
  ["stream?stream=orders", "leads, in sync", "billing", "shop", "in about"],
  ["messages?stream=orders", "last order", "de ad be ef"],
  ["segments?stream=sensor-5", "sealed"],
  [`chunks?stream=orders&file=${(await api("streams/%2F/orders/segments"))[0].file}`, "Entries"],
  ["exchange?name=amq.topic", "order.#"],
  ["super-stream?name=invoices", "invoices-asia", "1.43×"],
  ["super-messages?name=invoices", "invoices-asia", "25 messages"],
  ["policies", "invoices-", "max-age 30d"],
  ["mirrors", "There are no feeds"],
  ["bucket", "The cluster has no bucket"],
  ["consumers", "billing", /shipping\s*orders.*2\s*stream protocol\s*99/],
  ["group?name=shipping", "worker-1", /1,900\s*1,901\s*99/],
  ["consumer?stream=orders&name=shipping", "Messages: 99 now", "is active", "has not stored its offset"],
  ["connections", /worker-2.{0,70}orders/],
  ["nodes", "n3", "Open descriptors"],
  ["users", "administrator"],
  ["events", "The audit log"],
];

// checkText makes sure that no client's text hides or reverses its neighbours, or becomes markup.
async function checkText() {
  faults.push(...await page.evaluate(() => {
    const labels = [...document.querySelectorAll("[title], [aria-label]")].map((e) => e.title + e.ariaLabel);
    const texts = [document.title, document.querySelector("#app").textContent, ...labels];
    const bad = texts.filter((text) => /[\p{Cc}\p{Bidi_Control}]|undefined|NaN|\[object/u.test(text));
    return [...bad, ...document.querySelectorAll("img[src=x]")].map((text) => `${location.hash} has ${JSON.stringify(text)}`);
  }));
}

export async function audit(name) {
  await checkText();
  if (!await page.evaluate(() => "axe" in window)) await page.evaluate(axe.source);
  for (const [colorScheme, width] of looks.reverse()) { // the current look goes first
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 900 });
    await page.locator(`[data-theme=${colorScheme}]`).waitFor();
    const found = await page.evaluate(async () => {
      const { violations } = await window.axe.run({ resultTypes: ["violations"], preload: false });
      const serious = violations.filter((v) => ["serious", "critical"].includes(v.impact));
      const wide = [...document.querySelectorAll("html, .card, dialog")].filter((e) => e.scrollWidth > e.clientWidth);
      return [...serious.map((v) => `${v.id}: ${v.nodes[0].html} ${v.nodes[0].failureSummary}`), ...wide.map((e) => `too wide: ${e.innerText.slice(0, 40)}`)];
    });
    faults.push(...found.map((fault) => `${name}, ${colorScheme}, ${width} px: ${fault}`));
    if (!shots) continue;
    await page.evaluate(() => scrollTo(0, 0));
    await page.screenshot({ path: `${shots}/${name}-${colorScheme}-${width}.png`, fullPage: await page.locator("dialog").count() === 0 });
  }
}

/** @param {string} partition @param {string} lag as the Consumers page prints it */
export async function seeUnstoredLag(partition, lag) {
  await open("consumers");
  await row("groups", lag).getByRole("link", { name: "billing" }).click();
  const found = row("assignments", partition);
  await found.getByText(lag, { exact: true }).waitFor();
  assert.match(await found.innerText(), /behind|late/);
  assert.equal(await found.getByRole("button", { name: "Delete" }).count(), 0);
}

export async function auditSignIn() {
  await enter("guest", "wrong");
  await see("user or password is wrong");
  await audit("sign-in");
}

// checkEventBadges shows the longest badge, also with the large font that a user may have chosen.
async function checkEventBadges() {
  const items = [{ kind: "resolved", text: "n3 is back", node: "n1", time: new Date().toISOString() }];
  await page.route("**/console/events", (route) => route.fulfill({ json: { items } }));
  await open("overview");
  await see("n3 is back");
  for (const size of ["20px", ""]) {
    const gap = await page.locator(".event").evaluate((event, fontSize) => {
      document.documentElement.style.fontSize = fontSize;
      return event.lastChild.getBoundingClientRect().left - event.firstChild.getBoundingClientRect().right;
    }, size);
    if (gap < 4) faults.push(`an event's badge is ${gap} px from its text, with the font size ${size || "of the browser"}`);
  }
  await page.unroute("**/console/events");
}

export async function auditPages(hostile) {
  await see("2 of 3 nodes up, 20 streams under-replicated");
  await open("events");
  await see("n3 is down");
  await row("events", /n[12] became the leader of .*“sensor-6”/).waitFor();
  for (const [address, ...texts] of await pages()) {
    await open(address);
    for (const text of texts) await see(text);
    if (address.startsWith("messages")) for (const i of [0, 2]) await page.locator(".message > summary").nth(i).click();
    if (address === "streams") await row("deleted streams", "scratch").waitFor();
    if (address === "overview") assert.equal(await page.getByText("No data from n3").count(), 1);
    faults.push(...await page.locator("[role=alert]").allInnerTexts());
    await audit(address.split("?")[0]);
  }
  await checkEventBadges();
  for (const name of ["Audit log", "Tiered storage"]) await page.locator("nav a", { hasText: name }).waitFor({ state: "attached" });
  await open("streams");
  await row("streams", /sensor-6.*2 of 3/).waitFor();
  for (const address of ["stream?stream=\u202esredro", "messages?stream=\u202esredro", "connections", `consumer?stream=\u202esredro&name=${encodeURIComponent(hostile)}`, "consumers"]) {
    await open(address);
    await see("<img src=x>\\u001b]0;owned");
    await checkText();
  }
  await button("Set offset", row("groups", "billing")).click();
  await page.getByLabel("New position").fill("next");
  await see("to confirm");
  await audit("dialog");
  await open("messages?stream=orders&count=1");
  await button("Publish").click();
  await audit("publish");
}

// auditOutage looks at a cluster that has lost its majority. Its totals must not read as a loss of messages.
export async function auditOutage() {
  await open("overview");
  await see(/Messages(≥ [\d,]+|unknown)! \d+ streams? not counted/);
  await see("No data from n1, n3");
  assert.equal(await page.getByText("No data from").count(), 1);
  if (shots) await audit("outage");
}

/**
 * Measures how long each page takes to show its first figures: the median of five loads, by a link and by a reload.
 * @param {number} topics
 */
export async function timePages(topics) {
  const all = topics.toLocaleString("en");
  await open("consumers");
  await see(`${all} groups`);
  const figures = [];
  for (const [address, text] of [
    ["overview", "counting partitions"], ["streams", `${all} streams`], ["super-stream?name=topic7", "topic7-4"], ["super-messages?name=topic7", "15 messages"],
    ["stream?stream=topic7-0", "First offset"], ["messages?stream=topic7-0", "3 messages"], ["segments?stream=topic7-0", "active"], ["policies", "max-age 7d"],
    ["mirrors", "no feeds"], ["bucket", "no bucket"], ["consumers", `${all} groups`], ["group?name=group7", "topic7-4"], ["consumer?stream=topic7-0&name=group7", "Committed"],
    ["connections", "worker-"], ["nodes", "Role in raft"], ["users", "administrator"], ["events", "created"],
  ]) {
    const shown = () => page.waitForFunction((wanted) => document.querySelector("main")?.textContent.includes(wanted) && performance.now(), text);
    const times = { link: [], reload: [] };
    for (let round = 0; round < 5; round++) {
      await open("nowhere");
      const began = await page.evaluate((hash) => (location.hash = hash) && performance.now(), `#/${address}`);
      times.link.push(await (await shown()).jsonValue() - began);
      await loaded();
      await page.reload({ waitUntil: "commit" });
      times.reload.push(await (await shown()).jsonValue());
      await loaded();
    }
    figures.push(`${address.split("?")[0]}: ${Object.entries(times).map(([way, list]) => `${Math.round(list.sort((a, b) => a - b)[2])} ms by ${way}`).join(", ")}`);
    faults.push(...await page.locator("[role=alert], .footnote, .silence").allInnerTexts());
  }
  return figures;
}

/** @param {string} path */
export async function picture(path) {
  await page.setViewportSize({ width: 1280, height: 740 });
  await open("super-messages?name=orders&field=status%3Dpaid+total>100&property=region%3Deu");
  await see("25 found, newest first");
  await page.locator(".message > summary").nth(2).click();
  await page.mouse.move(0, 0);
  await see(/Healthy\s*3 of 3 nodes up/);
  await page.screenshot({ path });
}
