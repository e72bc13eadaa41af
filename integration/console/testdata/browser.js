// The browser, and the steps that all tests use.
import { chromium } from "playwright-core";

export const browser = await chromium.launch({ executablePath: process.argv[2], args: ["--disable-gpu", "--disable-quic", "--disable-lcd-text"] });
export const page = await browser.newPage({ viewport: { width: 1280, height: 900 }, permissions: ["clipboard-read"], ignoreHTTPSErrors: true });

// faults fail the running step. Error statuses are expected, unless a file is missing.
export const faults = [];
page.on("pageerror", (error) => faults.push(error.stack));
process.on("unhandledRejection", (error) => faults.push(error.stack)); // such as from a route handler
page.on("console", (message) => {
  const refusal = message.text().startsWith("Failed to load resource") && /\/(api\/|console\/|readyz)/.test(message.location().url);
  if (message.type() === "error" && !refusal) faults.push(message.text());
});

export let origin;
export async function connect(address) {
  origin = address;
  await page.goto(origin);
}

/** @type {(name: string | RegExp, within?: import("playwright-core").Page | import("playwright-core").Locator) => import("playwright-core").Locator} */
export const button = (name, within = page) => within.getByRole("button", { name, exact: true });
/** @type {(table: string, hasText?: string | RegExp) => import("playwright-core").Locator} */
export const row = (table, hasText) => page.locator(`table[aria-label="${table}"] tbody tr`, { hasText });
export const see = (hasText) => page.locator("#app", { hasText }).waitFor();
export const loaded = () => page.waitForFunction(() => document.querySelector("h1") && !document.querySelector("[aria-busy=true]"));

export async function open(address) {
  await page.goto(`${origin}/#/${address}`);
  await page.evaluate(() => new Promise(requestAnimationFrame));
  await loaded();
}

// enter fills in the sign-in form.
export async function enter(user, password) {
  await page.locator(".sign-in").getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password);
  await page.keyboard.press("Enter");
}

export async function signIn(user, password) {
  await enter(user, password);
  await see("Sign out");
}

// health returns the verdict at the top of the page, and then each problem.
export const health = () => page.locator("#health").evaluate((banner) => {
  const verdict = banner.querySelector(".badge").lastChild.textContent;
  const problems = verdict === "Not ready" ? [banner.querySelector("p").lastChild] : [...banner.querySelectorAll(".listed > ul > li > span")];
  return [verdict, ...problems.map((problem) => problem.textContent)];
});

// api calls the node without the browser.
export async function api(path, method = "GET", body = undefined) {
  const response = await fetch(`${origin}/api/v1/${path}`, { method, body: JSON.stringify(body), headers: { Authorization: `Basic ${btoa("guest:guest")}` } });
  return response.json().catch(() => null);
}
