// What each page must show, and the checks that all pages must pass.
import axe from "axe-core";
import { api, button, enter, faults, loaded, open, page, row, see } from "./browser.js";

const shots = process.env.CONSOLE_SHOTS;
const looks = [["light", 1280], ["dark", 390], ...(shots ? [["dark", 1280], ["light", 390]] : [])];

// pages lists each address with texts that prove its data has arrived.
const pages = async () => [
  ["overview", /billing\s*orders\s*1,500/, "free of"],
  ["streams", "sensor-16", "2,000"],
  ["stream?stream=orders", "leads, in sync", "billing", "shop", "in about"],
  ["messages?stream=orders", "last order", "de ad be ef"],
  ["segments?stream=sensor-5", "sealed"],
  [`chunks?stream=orders&file=${(await api("streams/%2F/orders/segments"))[0].file}`, "Entries"],
  ["super-streams", "invoices", "1.43×", "amq.topic"],
  ["exchange?name=amq.topic", "order.#"],
  ["super-stream?name=invoices", "invoices-asia"],
  ["policies", "invoices-", "max-age 30D"],
  ["mirrors", "There are no feeds"],
  ["consumers", "billing", "waiting", "is active"],
  ["connections", "worker-2"],
  ["nodes", "n3", "Open descriptors"],
  ["users", "administrator"],
  ["events", "latest events"],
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

async function audit(name) {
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
    if (shots) await page.screenshot({ path: `${shots}/${name}-${colorScheme}-${width}.png`, fullPage: name !== "dialog" });
  }
}

export async function auditSignIn() {
  await enter("guest", "wrong");
  await see("user or password is wrong");
  await audit("sign-in");
}

export async function auditPages() {
  await see("2 of 3 nodes up, 20 streams under-replicated");
  await open("events");
  await see("n3 is down");
  await see(/n[12] leads "sensor-6"/);
  for (const [address, ...texts] of await pages()) {
    await open(address);
    for (const text of texts) await see(text);
    faults.push(...await page.locator("[role=alert]").allInnerTexts());
    await audit(address.split("?")[0]);
  }
  await open("streams");
  await row("streams", /sensor-6.*2 of 3/).waitFor();
  for (const address of ["stream?stream=\u202esredro", "messages?stream=\u202esredro", "connections", "consumers"]) {
    await open(address);
    await see("<img src=x>\\u001b]0;owned");
    await checkText();
  }
  await button("Set offset", row("offsets", "billing")).click();
  await page.getByLabel("New position").fill("next");
  await see("to confirm");
  await audit("dialog");
}

// timePages measures how long each page takes to show all its data.
export async function timePages(streams) {
  await open("streams");
  await see(`${streams.toLocaleString("en")} streams`);
  await open("consumers");
  await see(`${(streams - 20 + 4).toLocaleString("en")} offsets`); // the first 20 streams have 4
  const figures = [];
  for (const [address] of await pages()) {
    const began = Date.now();
    await open(address);
    const byLink = Date.now() - began;
    await page.reload();
    await loaded();
    const ms = Math.round(await page.evaluate(() => performance.now()));
    figures.push(`${address.split("?")[0]}: ${byLink} ms by link, ${ms} ms by reload`);
    faults.push(...await page.locator("[role=alert], .footnote").allInnerTexts());
    if (Math.max(byLink, ms) > 5 * 1000) faults.push(figures.at(-1));
  }
  return figures;
}
