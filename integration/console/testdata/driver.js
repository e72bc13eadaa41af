// Reads one step per line, as [name, ...arguments], and answers with { result } or { error }.
import { createInterface } from "node:readline";
import * as actions from "./actions.js";
import * as basics from "./browser.js";
import * as controls from "./controls.js";
import * as deployed from "./deployed.js";
import * as groups from "./groups.js";
import * as guards from "./guards.js";
import * as kafka from "./kafka.js";
import * as operator from "./operator.js";
import * as pages from "./pages.js";
import * as search from "./search.js";
import * as topics from "./topics.js";

const steps = { ...basics, ...pages, ...controls, ...actions, ...deployed, ...groups, ...guards, ...kafka, ...operator, ...search, ...topics };
for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...args] = JSON.parse(line);
  try {
    const result = await steps[name](...args);
    console.log(JSON.stringify({ result, error: basics.faults.splice(0).join("\n") }));
  } catch (error) {
    const shown = await basics.page.innerText("body");
    console.log(JSON.stringify({ error: [error.stack, ...basics.faults.splice(0), `The page shows: ${shown.replace(/\s+/g, " ")}`].join("\n") }));
  }
}
await basics.browser.close();
