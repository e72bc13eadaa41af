// Super streams, the causes of lag, the bucket and the audit of a promotion.
import assert from "node:assert/strict";
import { act } from "./actions.js";
import { api, button, loaded, open, page, row, see, signIn } from "./browser.js";
import { saved } from "./controls.js";
import { audit } from "./pages.js";

const link = (name) => page.getByRole("link", { name, exact: true });
const orders = async () => (await page.locator(".message > summary code").allInnerTexts()).map((body) => JSON.parse(body).order);
const sorted = (numbers) => numbers.toSorted((a, b) => a - b);

/** @param {string} name of a link to other messages */
async function turnTo(name) {
  const list = await page.locator(".messages").elementHandle();
  await link(name).press("Enter");
  await list.waitForElementState("hidden");
  await page.locator(".messages").waitFor();
}

/** @param {string} key of the two newest messages, and of no other */
export async function superKey(key) {
  await open("super-messages?name=sales&count=3");
  await page.getByTitle(`Key ${key}`).first().waitFor();
  assert.deepEqual(await page.locator(".message .message-key").allInnerTexts(), [key, key, ""]);
  await audit("super-messages-key");
}

// The super stream "sales" has the orders 0 to 29. Order n is in partition n % 3.
export async function superMessages() {
  await open("super-stream?name=sales");
  await link("Messages").press("Enter");
  await see("25 messages, newest first");
  await page.locator(".message > summary", { hasText: /sales-2\s*9.*"order":29/ }).press("Enter");
  await audit("super-messages-open");
  await open("super-messages?name=sales&count=12");
  const pages = [await orders()];
  while (await link("Older").count() > 0) {
    await turnTo("Older");
    pages.push(await orders());
  }
  assert.deepEqual(sorted(pages.flat()), [...Array(30).keys()]);
  await turnTo("Newer");
  assert.deepEqual(sorted(await orders()), sorted(pages[1]));
  await open("super-messages?name=sales&field=order>9+order<13");
  await see("3 found in the whole super stream");
  const lines = (await saved(button("Download")))[1].trim().split("\n").map((line) => JSON.parse(line));
  assert.deepEqual(lines.map((m) => `${m.stream} ${m.offset}`).sort(), ["sales-0 4", "sales-1 3", "sales-2 3"]);
}

// billing has stored 7 in sales-0 and 4 in sales-1, and nothing in sales-2.
export async function superOffsets() {
  const billing = row("consumers", "billing");
  const stored = () => Promise.all([0, 1, 2].map(async (i) => (await api(`streams/%2F/sales-${i}/tracking/billing`)).value));
  await open("super-stream?name=sales");
  await row("consumers", /billing.*0 of 3\s*17/).waitFor();
  await audit("super-stream-lag");
  await link("17").press("Enter");
  await see("17 messages, newest first");
  await open("super-stream?name=sales");
  await button("Set offsets", billing).press("Enter");
  await page.getByLabel("New position").fill("3");
  await see("each partition has its own offsets");
  await page.getByLabel("New position").fill("next");
  await see("sales-0 from 7 to 9; sales-1 from 4 to 9; sales-2 from no offset to 9. The consumer will skip 17 messages in 3 partitions.");
  await audit("super-offsets");
  await page.keyboard.press("Escape");

  const move = { fill: { "New position": "next" }, confirm: "billing" };
  await act(button("Set offsets", billing), "tracking set sales billing next", move);
  assert.deepEqual(await stored(), [9, 9, 9]);
  await row("consumers", /billing.*caught up/).waitFor();
  await api("streams/%2F/sales-2/tracking/billing", "DELETE");
  await act(button("Delete offsets", billing), "tracking delete sales billing", { warns: "in 2 streams", confirm: "billing" });
  assert.deepEqual(await stored(), [undefined, undefined, undefined]);
}

/**
 * @param {string} key
 * @returns {Promise<string[]>} the partition that the console names
 */
export async function superPublish(key) {
  await open("super-messages?name=regions");
  await see("No messages.");
  await page.getByLabel("Follow").check();
  await button("Publish").press("Enter");
  for (const [typed, text] of [["x", "No partition has the binding key"], ["both", "bound to several partitions"], ["n", "leads to north, as with the binding key"]]) {
    await page.locator("dialog").getByLabel("Key", { exact: true }).fill(typed);
    await see(text);
  }
  await audit("super-publish");
  await page.keyboard.press("Escape");
  await page.evaluate(async () => (await import("/page/lib/api.js")).call("POST", "/console/stream/messages?vhost=/&stream=west", { body: "followed" }));
  await page.locator(".message", { hasText: /west.*followed/ }).waitFor();

  await open("super-messages?name=sales");
  await act(button("Publish"), `publish sales --routing-key ${key} --store-key --routing hash`, {
    fill: { Key: key, Body: "by the console" }, choose: { Partitioner: "hash" }, warns: "as with RabbitMQ's stream clients",
  });
  const [, partition] = /partition (\S+) has confirmed/.exec(await page.innerText(".toast"));
  await page.locator(".message", { hasText: new RegExp(`${partition}.*by the console`) }).waitFor();
  return [partition];
}

/** @param {string} user who may read two partitions, and write to none */
export async function superRights(user) {
  await page.setViewportSize({ width: 1280, height: 900 });
  await button("Sign out").click();
  await signIn(user, user);
  await open("super-messages?name=sales&count=100&field=order");
  await see(/Stopped: 20 found.*may lack messages of 1 partition. sales-2: .*no permission to read/);
  assert.equal(await button("Publish").count(), 0);
}

export async function phone() {
  await page.setViewportSize({ width: 390, height: 900 });
  await open("messages?stream=orders");
  await button("Advice").waitFor();
  const first = page.locator(".message").first();
  const { y } = await first.boundingBox();
  assert(y < 300, `the first message begins at ${y} px`);
  await first.locator("summary").press("Enter");
  for (const width of [390, 240]) {
    await page.setViewportSize({ width, height: 900 });
    const lines = await first.locator("pre").evaluate((pre) => Math.floor(pre.clientHeight / parseFloat(getComputedStyle(pre).lineHeight)));
    assert.equal(lines, 8, `the dump of 64 bytes wraps at ${width} px`);
  }
  await page.setViewportSize({ width: 390, height: 900 });
  await button(/^Search/).press("Enter");
  await page.getByLabel("Body contains").fill("dump");
  await page.keyboard.press("Enter");
  await see("1 found in the whole stream");
  await first.locator("summary").press("Enter");
  await audit("dump");
  await page.setViewportSize({ width: 1280, height: 900 });
}

export async function causes() {
  for (const [name, text] of [
    ["absent", /Nobody is connected\./],
    ["forgetful", /has not stored its offset.*Node n1 has nothing more to send/],
    ["slow", /The application is slow.*Node n2 has [\d,]+ messages? still to send, and waits for credit. The node relays the stream from n1/],
  ]) {
    await open(`consumer?stream=orders&name=${name}`);
    await page.locator(".cause", { hasText: text }).waitFor();
  }
  await row("subscriptions", /n2\s*n1\s*relayed/).waitFor();
  await audit("consumer-slow");
  await open("stream?stream=orders");
  await row("subscriptions", /slow.*relayed/).waitFor();

  const reading = { node: "n1", source: "n1", credit: 5, lag_messages: 9 };
  const fetch = { protocol: "kafka" };
  const member = { protocol: "kafka", reference: "other", activity: "single_active" };
  const cases = [
    [{ seesAll: false }, "None of your subscriptions"],
    [{ silent: ["n3"] }, "may be on n3"],
    [{ others: [{}] }, "1 subscription without a name"],
    [{ others: [fetch, member] }, "Nobody is connected"],
    [{ others: [fetch, fetch, member, { ...member, activity: "waiting" }] }, "1 subscription without a name"],
    [{ others: [{}, member] }, "1 subscription without a name"],
    [{ own: [{ activity: "waiting", why: "nobody is active" }] }, "nobody is active"],
    [{ own: [{ activity: "waiting", credit: 0 }, reading] }, "on their way"],
    [{ own: [{ ...reading, lag_messages: 0, credit: 0 }] }, "has not stored"],
    [{ own: [{ ...reading, protocol: "amqp", credit: 0, prefetch: 20 }] }, "an ack, because the prefetch is 20"],
    [{ own: [{ protocol: "kafka", node: "n1", credit: 0, consumed: 0, activity: "single_active" }] }, "member of the Kafka group"],
    [{ own: [{ ...reading, offset: 6 }], onDiskFrom: 8 }, "only in the bucket"],
    [{ own: [{ ...reading, source: undefined }] }, "no replica"],
    [{ own: [{ ...reading, lag_messages: undefined }] }, "received nothing yet"],
  ];
  const said = await page.evaluate(async (views) => {
    const { causeOf } = await import("/page/views/cause.js");
    return views.map((view) => causeOf({ lag_messages: 9 }, { own: [], others: [], seesAll: true, silent: [], ...view }).join(" "));
  }, cases.map(([view]) => view));
  for (const [i, [, part]] of cases.entries()) assert(said[i].includes(part), said[i]);
}

// Only the bucket has the first messages of the stream "archive".
export async function bucket() {
  await open("messages?stream=archive&field=order%3D3");
  await see(/1 found in the whole stream.*"order":3/);
  await open("bucket");
  await row("streams", /orders.*saved\s*3,000\s*[\d.]+ kB.*[\d.]+ kB/).waitFor();
  await see(/State\s*saving\s*Streams in trouble\s*0 of 2/);
  await audit("bucket-saving");
  await open("stream?stream=archive");
  await see(/of it only in the bucket.*Saved\s*1.2 MB in 1,205 messages.*On the leader's disk\s*[\d.]+ kB.*Only in the bucket\s*[\d,]+ messages/);
  await audit("stream-saved");

  const { streams: [saving], ...status } = await api("bucket");
  const halted = { ...saving, stream: "refunds", state: "halted", reason: "the bucket has newer messages" };
  await page.route("**/api/v1/bucket", (route) => route.fulfill({ json: { ...status, halt: "another cluster writes the claim", streams: [saving, halted] } }));
  await open("bucket");
  await see(/Uploads are halted: another cluster writes the claim.*Unsaved for\s*unknown/);
  assert.match(await row("streams").first().innerText(), /refunds/);
  await audit("bucket-halted");
}

export async function auditRefuses() {
  await open("mirrors");
  await row("mirrors", /early.*caught up/).waitFor();
  assert.deepEqual(await row("mirrors").locator("a").allInnerTexts(), ["late", "early"]);
  await audit("mirrors-stopped");
  await link("Check").press("Enter");
  await see("The promotion check fails with");
  await row("findings", /refuses\s*messages\s*late.*--force/).waitFor();
  await row("findings", /refuses\s*rights.*"app".*--accept rights/).waitFor();
  await audit("audit");
}

export async function auditAccepted() {
  await button("Check again").press("Enter");
  await row("findings", "--force").waitFor({ state: "detached" });
  await loaded();
  await button("Promote").press("Enter");
  await page.locator("dialog").getByText("The promotion check fails").waitFor();
  await audit("promote");
  await page.keyboard.press("Escape");
  await act(button("Promote"), "mirror promote old --accept rights", { tick: "--accept rights", warns: "opens 2 streams", confirm: "old" });
  await see("There are no feeds");
}

// The consumers "billing" have different filters, and "sound" has no problem. The stream has an idle argument.
export async function applicationProblems() {
  await open("stream?stream=orders");
  const rows = (name) => page.locator("tr", { hasText: name });
  await rows("billing").getByText("filters differ").first().waitFor();
  assert.equal(await rows("sound").locator(".problem").count(), 0);
  const banner = page.locator("#health");
  assert.match(await banner.innerText(), /Healthy.*Applications: 2 problems\s+Advice: 1 suggestion$/s);
  await banner.getByText("Advice: 1").click();
  await banner.getByText("have no effect").waitFor();
  await rows("billing").getByRole("link", { name: "billing" }).first().click();
  await page.locator(".notice.warning", { hasText: "give each filter its own consumer name" }).waitFor();
}

// The cluster has the given role in its only virtual host.
export async function otherSite(role) {
  const mark = page.locator("#health .site", { hasText: role });
  await mark.waitFor();
  assert.match(await mark.innerText(), /1 virtual host /);
  assert.match(await mark.getAttribute("title"), /can't create or delete streams in \/$/);
}
