// Searches that take many requests.
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { button, open, page, see } from "./browser.js";
import { audit } from "./pages.js";

/**
 * Pages through random partitions, whose node stops each search early, and compares with a plain sort.
 * It runs in the browser.
 * @returns {Promise<string[]>} the differences
 */
async function compareWithSort() {
  const { startSearch } = await import("/page/lib/search.js");
  let seed = 1;
  const random = (n) => (seed = (seed * 48271) % 2147483647) % n;
  const faults = [];
  for (let round = 0; round < 200; round++) {
    const logs = Array.from({ length: 1 + random(6) }, () => []);
    const streams = logs.map((_, i) => String(i));
    let clock = 1;
    function append(count) {
      for (let i = 0; i < count; i++) {
        const log = logs[Math.min(random(logs.length), random(logs.length))];
        log.push({ offset: log.length, timestamp_ms: clock += random(2), hit: random(4) === 0 });
      }
    }
    async function read({ stream, offset, time, before, after = 0, count, match }) {
      const log = logs[stream];
      const forward = (offset ?? time) !== undefined;
      const start = Number(time ? log.filter((m) => m.timestamp_ms < time).length : offset ?? before ?? log.length);
      const answer = { messages: [], from: start, next: start, end: log.length };
      for (let work = 1 + random(9); work > 0 && answer.messages.length < count && (forward ? answer.next < log.length : answer.from > after); work--) {
        const m = log[forward ? answer.next++ : --answer.from];
        answer.reached_ms = m.timestamp_ms;
        if (!match || m.hit) answer.messages[forward ? "push" : "unshift"](m);
      }
      return { ...answer, older: answer.from, newer: log.length - answer.next };
    }
    const query = { match: round % 2 ? "hit" : undefined, count: String(1 + random(8)) };
    let finish;
    const finished = (begin) => new Promise((resolve) => {
      finish = resolve;
      begin();
    });
    const start = (place) => startSearch(streams, { ...query, ...place }, read, (result) => result.state !== "running" && finish(result));
    async function check(name, first, way, key) {
      const pages = [first];
      while (pages.at(-1)[way].more) pages.push(await finished(() => start({ [key]: pages.at(-1)[way][key].join() })));
      const got = (way === "older" ? pages.toReversed() : pages).flatMap((p) => p.messages);
      const want = logs.flatMap((log, i) => log.filter((m) => !query.match || m.hit).map((m) => `${i}:${m.offset}`));
      if (got.map((m) => `${m.stream}:${m.offset}`).sort().join() !== want.sort().join()) faults.push(`${name} ${round}: messages are missing or repeated`);
      if (got.some((m, i) => i > 0 && (m.timestamp_ms - got[i - 1].timestamp_ms || m.stream - got[i - 1].stream) < 0)) faults.push(`${name} ${round}: the order is wrong`);
      if (pages.slice(0, -1).some((p) => p.messages.length !== Number(query.count))) faults.push(`${name} ${round}: a page is not full`);
    }
    append(random(80));
    await check("backwards", await finished(() => start({})), "older", "before");
    await check("forwards", await finished(() => start({ time: "1" })), "newer", "offset");
    let search;
    await finished(() => { search = start({}); });
    append(random(12));
    await finished(search.renew);
    append(random(12));
    await check("renewed", await finished(search.renew), "older", "before");
    let requests = 0;
    const stopped = await finished(() => {
      const stopping = (params) => (++requests === 2 ? Promise.resolve(search.stop()).then(() => read(params)) : read(params));
      search = startSearch(streams, { ...query, match: "hit" }, stopping, (result) => result.state !== "running" && finish(result));
    });
    if (stopped.older.more && stopped.older.before.includes("")) faults.push(`stopped ${round}: the next page leaves out a partition`);
  }
  return faults;
}

export const mergedPages = async () => assert.deepEqual(await page.evaluate(compareWithSort), []);

// longSearch makes the node stop after 500 of the 3,000 messages each time, as a slow disk would.
export async function longSearch() {
  const slowed = /messages.*field=/;
  let stalls = true; // at offset 2,000
  const starts = [];
  await page.route(slowed, async (route) => {
    const url = new URL(route.request().url());
    const before = Number(url.searchParams.get("before") ?? 3000);
    const isStalled = stalls && before === 2000;
    if (!isStalled) starts.push(before);
    if (before === 1000 && !starts.slice(0, -1).includes(1000)) return route.abort();
    if (isStalled) await setTimeout(1000); // the time for which a node searches
    url.searchParams.set("after", isStalled ? before : Math.max(before - 500, 0));
    return route.continue({ url: String(url) });
  });
  await open("messages?stream=orders&field=order%3D7");
  await see("Searching: 0 found in 1,000 of 3,000 messages");
  await audit("searching");
  await button("Stop").press("Enter");
  await see(/Stopped: 0 found in 1,000 of 3,000 messages.*Nothing found so far/);
  stalls = false;
  assert.doesNotMatch(await page.innerText("main"), /No message/);
  await button("Continue").press("Enter");
  await see(/Stopped: 0 found in 2,000 of 3,000 messages.*Node n2 does not answer.*Nothing found so far/);
  await button("Continue").press("Enter");
  await see("1 found in the whole stream");
  assert.deepEqual(starts, [3000, 2500, 2000, 1500, 1000, 1000, 500]);
  await open("messages?stream=orders&field=order%3Dnone");
  await see("No message matches.");
  await page.unrouteAll({ behavior: "wait" });
}
