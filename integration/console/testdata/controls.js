// The controls that change nothing in the cluster.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { api, button, enter, open, page, row, see, signIn } from "./browser.js";

export async function tables() {
  await open("streams");
  await page.keyboard.type("/invoices-eu");
  await see("1 of 18 streams");
  await button("3 partitions").press("Enter");
  await button("Messages").last().press("Enter");
  await page.getByLabel("Theme").selectOption("dark");
  await page.reload();
  await button("3 partitions").press("Enter");
  await page.locator("[data-theme=dark] th[aria-sort=descending]").waitFor();
  assert.deepEqual(await row("partitions").locator("a").allInnerTexts(), ["invoices-eu", "invoices-us", "invoices-asia"]);
  assert.match((await saved(button("CSV")))[1], /^"invoices-eu","n\d",3,300,/m);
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

const message = (hasText) => page.locator(".message", { hasText });
const offsets = () => page.locator(".message > summary b").allInnerTexts();

/** @param {import("playwright-core").Locator} opener */
export async function saved(opener) {
  const [download] = await Promise.all([page.waitForEvent("download"), opener.press("Enter")]);
  return [download.suggestedFilename(), readFileSync(await download.path(), "utf8")];
}

export async function messages() {
  await open("messages?stream=orders");
  await message("last order").locator("summary").press("Enter");
  await see('customer: "9007199254740993"');
  await button("Copy", message("last order")).click();
  assert.equal(await page.evaluate(() => navigator.clipboard.readText()), "last order");
  await button("Filter by application_properties.region").press("Enter");
  await see("1 found in the whole stream");
  await page.goBack();
  await page.getByText("Older").click();
  await message("1,950").waitFor();
  assert.equal((await offsets())[0], "1,974");
  await page.getByLabel("Stored from").fill("2020-01-01T00:00");
  await page.getByLabel("Body contains").fill("77");
  await page.getByLabel("JSON field").fill("order>770 order<773 status=paid");
  await page.keyboard.press("Enter");
  await see("2 found");
  assert.deepEqual(await offsets(), ["772", "771"]);
  await page.getByLabel("SQL expression").fill("h.priority > 4");
  await page.keyboard.press("Enter");
  await see("0 found");
  await page.goBack();
  await see("2 found");
  await page.goBack();
  await message("1,950").waitFor();

  // New messages leave the list alone until the user asks for them.
  await open("messages?stream=clicks");
  const before = await offsets();
  await page.locator(".news").waitFor();
  assert.deepEqual(await offsets(), before);
  await page.getByLabel("Follow").check();
  await page.locator(".message > summary b").first().filter({ hasNotText: new RegExp(`^${before[0]}$`) }).waitFor();
}

/** @param {string} hostile */
export async function downloads(hostile) {
  const large = `{"id":12345678901234567890,"pad":"${"x".repeat(20_000)}"}`;
  const post = (body) => page.evaluate(async (text) => (await import(document.querySelector("script[type=module]").src.replace("app.js", "lib/api.js")))
    .call("POST", "/console/stream/messages?vhost=/&stream=\u202esredro", { body: text }), body);
  await post(large);
  await post('{"2":12345678901234567890,"1":{"<b>":[true]}}');
  await open("messages?stream=\u202esredro");
  await message("<b>").locator("summary").press("Enter");
  await see(/2: 12345678901234567890.*1: 1 field.*<b>: 1 item.*0: true/);
  await message("pad").locator("summary").press("Enter");
  assert.deepEqual(await saved(button("Download body", message("pad"))), ["_sredro-2.txt", large]);
  const [name, text] = await saved(button("Download"));
  assert.equal(name, "_sredro-0-3.ndjson");
  assert.doesNotMatch(text.replaceAll("\n", ""), /[\p{Cc}\p{Bidi_Control}]/u);
  assert.deepEqual(text.trim().split("\n", 3).map((line) => JSON.parse(line).body), [hostile, hostile, large]);
}

export async function charts() {
  await open("consumers");
  await row("groups", "bytes").getByRole("link").first().press("Enter"); // its name is not UTF-8
  await see("Messages: 799 now");
  await page.getByText("Its next messages").press("Enter");
  await message("1,201").waitFor();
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
  assert.equal(await button("Publish").count(), 0);
  await open("streams");
  await api("users/zoë/password", "PUT", { password: "other" });
  await see("the session has ended");
}

export async function readOnly() {
  await open("users");
  await see("read-only");
  assert.equal(await page.locator("button[title]").count(), 0);
}
