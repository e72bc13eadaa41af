// The controls that change nothing in the cluster.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { api, button, enter, open, page, row, see, signIn } from "./browser.js";

export async function tables() {
  await open("streams");
  await page.keyboard.type("/invoices");
  await see("3 of 20 streams");
  await button("Messages").press("Enter");
  await page.getByLabel("Theme").selectOption("dark");
  await page.reload();
  await page.locator("[data-theme=dark] th[aria-sort=descending]").waitFor();
  assert.deepEqual(await row("streams").locator("a").allInnerTexts(), ["invoices-eu", "invoices-us", "invoices-asia"]);
  const [download] = await Promise.all([page.waitForEvent("download"), button("CSV").press("Enter")]);
  assert.match(readFileSync(await download.path(), "utf8"), /^"invoices-eu","n\d",3,300,/m);
  await open("stream?stream=..");
  await see("leads, in sync");
  await open("stream?stream=missing");
  await see("millrace stream list");
  await open("nowhere");
  await see("No such page");
  await page.setViewportSize({ width: 390, height: 900 });
  await button("Menu").press("Enter");
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  await see("Largest streams");
  await page.setViewportSize({ width: 1280, height: 900 });
}

export async function messages() {
  await open("messages?stream=orders");
  await see('"customer": "9007199254740993"');
  await button("Copy", page.locator("article").first()).click();
  assert.equal(await page.evaluate(() => navigator.clipboard.readText()), "last order");
  await page.getByText("Older").click();
  await see("Offset 1,980");
  await page.getByLabel("From time").fill("2020-01-01T00:00");
  await page.getByLabel("Containing").fill('"order":777,');
  await page.keyboard.press("Enter");
  await see("Offset 777");
  assert.equal(await page.locator("article").count(), 1);
  await page.goBack();
  await see("Offset 1,980");
}

export async function charts() {
  await open("stream?stream=orders"); // starts the recording of lag
  await open("overview");
  await see(/Published: [1-9][\d,]* now.*Delivered: [1-9]/);
  await button("Show as table").click();
  await row("samples").first().waitFor();
  await open("stream?stream=clicks&span=1h");
  await see(/Published: [1-9]/);
  await open("stream?stream=orders&span=24h");
  await see("Messages: 1,500 now");
}

// quoting checks that a shell reads each name in a command as one unchanged word.
export async function quoting(hostile) {
  const names = [hostile, "-x", "a b", "it's", "~", "*", "\\\u202e"];
  const line = await page.evaluate(async (all) => (await import("/page/lib/format.js")).command("verb", all), names);
  const words = execFileSync("bash", ["-c", `printf '%s\\0' ${line}`], { encoding: "utf8" });
  assert.deepEqual(words.split("\0"), ["millrace", "verb", "--", ...names, ""]);
}

export async function sessions() {
  await api("users", "POST", { name: "zoë", password: "pässword" });
  await api("permissions/%2F/zoë", "PUT", {});
  await open("overview");
  await button("Sign out").click();
  await enter("zoë", "pässword");
  await see("it needs the tag");
  await api("users/zoë/tags", "PUT", { tags: ["management"] });
  await signIn("zoë", "pässword");
  for (const address of ["overview", "stream?stream=orders"]) {
    await open(address);
    assert.equal(await page.locator('[role=alert], button[title], a[href="#/users"], a[href="#/nodes"]').count(), 0);
  }
  await open("messages?stream=orders");
  await see("no permission to read");
  await api("users/zoë/password", "PUT", { password: "other" });
  await see("the session has ended");
}

export async function readOnly() {
  await open("users");
  await see("read-only");
  assert.equal(await page.locator("button[title]").count(), 0);
}
