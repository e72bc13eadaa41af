// Consumer groups and super streams as single objects.
import assert from "node:assert/strict";
import { act } from "./actions.js";
import { api, button, open, page, row, see } from "./browser.js";
import { audit } from "./pages.js";

export async function groupRows() {
  await open("overview");
  await row("late consumers", /billing\s*sales.*300/).waitFor();
  assert.equal(await row("late consumers").count(), 1);
  await see(/Streams\s*1\s*6 counting partitions/);

  await open("consumers");
  await row("groups", /billing\s*sales.*3\s*stream protocol\s*300/).waitFor();
  assert.equal(await page.locator("tbody tr").count(), 2);
  await page.getByRole("link", { name: "billing" }).press("Enter");
  await row("members", /billing-worker-1.*sales-1; sales-4/).waitFor();
  assert.equal(await row("members").count(), 3);
  await row("assignments", /sales-5\s*billing-worker-2.*49\s*50\s*50/).waitFor();
  assert.equal(await button("Unblock").count(), 0);

  // A node waits only briefly for a member that does not stop, so the page gets that state from here.
  const groups = await api("groups");
  groups.find((g) => g.name === "billing" && g.stream === "sales-3").members[0].role = "deactivating";
  await page.route(/v1\/groups/, (route) => route.fulfill({ json: groups }));
  await row("topics", /sales.*handing over/).waitFor();
  await audit("groups");
  await act(button("Unblock"), "consumer activate sales-3 billing");
  await page.unrouteAll({ behavior: "wait" });
}

export async function wholeSuperStream() {
  await open("super-stream?name=sales");
  await see(/Published: \d+ now, [1-9]\d* at the peak/);
  await see(/Age limit\s*7d/);
  await audit("super-stream-whole");
  await act(button("Change retention"), "stream retention sales --set max-bytes=1GB", { fill: { "Size limit": "1GB" }, warns: "deletes nothing now" });
  await see(/Size limit\s*1.0 GB set on the stream\s*Age/);
  assert.equal((await api("streams/%2F/sales-5/retention")).max_bytes, 1e9);

  /** @param {string} table */
  const sizeIn = (table) => row(table, "sales-0").locator("[data-label=Size]").textContent();
  const size = await sizeIn("partitions");
  await open("streams");
  await row("streams", /sales.*6 partitions.*1 of 1\s*660.*1.0 GB, 7d/).waitFor();
  assert.equal(await row("streams").count(), 1);
  await button("6 partitions").press("Enter");
  assert.equal(await sizeIn("partitions"), size);
  await audit("streams-opened");
  await open("stream?stream=sales-0");
  await see(`Size${size}`);
}

export async function growth() {
  await api("exchanges", "POST", { name: "jobs", type: "direct" });
  await api("bindings", "POST", { exchange: "jobs", destination: "sales-0" });
  await api("users", "POST", { name: "narrow" });
  await api("permissions/%2F/narrow", "PUT", { read: "-[0-5]$" });
  await open("streams");
  await row("exchanges", "jobs").waitFor();
  assert.equal(await row("streams", "jobs").count(), 0);
  await act(button("Create stream"), "stream create '<img src=x>' --partitions 2", { fill: { Name: "<img src=x>", Partitions: "2" } });
  await row("streams", /<img src=x>\s*2 partitions/).waitFor();
  await open("super-stream?name=sales");
  await button("Add partitions").press("Enter");
  await see('the permissions of "narrow"');
  await audit("grow");
  await page.keyboard.press("Escape");
  await act(button("Add partitions"), "stream grow sales --partitions 8 --accept rights", {
    fill: { Partitions: "8" }, tick: "Accept rights", warns: /sales-7.*2 consumer names/, confirm: "sales",
  });
  await row("consumers", /billing.*6 of 8/).waitFor();
}
