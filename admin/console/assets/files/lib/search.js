// A search for one page of messages, in a stream or in all partitions of a super stream.
//
// A node searches one stream for about a second, and says how far it has come. This module asks
// again until the page is full or the streams end, and merges their messages by time. Each
// stream has its own position, so paging skips and repeats nothing.

/** @typedef {import("../actions/messages.js").Message} Message */
/**
 * @typedef {Partial<Record<"key" | "match" | "field" | "property" | "where" | "record_from" | "record_until" | "offset" | "time" | "before" | "count", string>>} Query
 * offset and before have one position for each stream, separated by commas.
 */
/** @typedef {{messages: Message[], from: number, next: number, end: number, older?: number, newer?: number, searched?: number, reached_ms?: number, meaning?: string}} Page */
/**
 * @typedef {object} Lane The search in one stream. It has no began until the stream has answered.
 * @property {string} stream
 * @property {Message[]} found in the direction of the search
 * @property {number} searched messages, whether they match or not
 * @property {number | string} [at] where the next request starts
 * @property {number} [began] where the first one started
 * @property {number} [end] of the stream at that time
 * @property {number} [passed] the messages on the other side of began
 * @property {number} [left] the messages that are still to search
 * @property {number} [reachedMs] no message that is left comes before this time
 * @property {Lane} [earlier] a finished search, which this one joins when it gets there
 * @property {string} [meaning] how the node has understood the filter
 * @property {Error} [error]
 */
/**
 * @typedef {object} Result
 * @property {Lane[]} lanes
 * @property {Message[]} messages oldest first
 * @property {"running" | "stopped" | "done"} state a failure also stops a search
 * @property {{offset: (number | string)[], more: boolean}} newer where the page ends in each stream
 * @property {{before: (number | string)[], more: boolean}} older where it begins
 */

export const defaultCount = 25;
// A plain page needs little of the node. A filter takes one of its two slots for reading.
const plainAtOnce = 4;

// Such a leader ignores those filters, and its answer has no meaning.
const ignoredFilter = new Error("Its leader runs release 0.10, which can't search by key or record time. Use millrace consume.");

/** @param {Query} q @returns {Query} */
export const filterOf = ({ key, match, field, property, where, record_from, record_until }) => ({ key, match, field, property, where, record_from, record_until });
/** @param {Query} q */
export const isFiltered = (q) => Object.values(filterOf(q)).some(Boolean);
/** @param {Query} q */
export const isLatest = (q) => !q.offset && !q.time && !q.before;

/**
 * @param {string[]} streams
 * @param {Query} query
 * @returns {Lane[]}
 */
function lanesOf(streams, query) {
  const positions = (query.offset || query.before)?.split(",");
  function fault(i) {
    if (positions && positions.length !== streams.length) return new Error("The address does not have one position for each partition.");
    return positions?.[i] === "" ? new Error("It could not be read for an earlier page. Go to the latest messages to include it.") : undefined;
  }
  return streams.map((stream, i) => ({ stream, found: [], searched: 0, at: fault(i) ? undefined : positions?.[i], error: fault(i) }));
}

/**
 * Adds a node's answer to a lane.
 * @param {Lane} lane
 * @param {Page} page
 * @param {boolean} forward
 * @returns {Lane}
 */
function advanced(lane, page, forward) {
  const [began, at, passed, left] = forward ? [page.from, page.next, page.older, page.newer] : [page.next, page.from, page.newer, page.older];
  const messages = page.messages.map((m) => ({ ...m, stream: lane.stream }));
  const found = [...lane.found, ...(forward ? messages : messages.reverse())];
  const end = lane.end ?? page.end;
  return {
    began, passed, ...lane, at, end, found, meaning: page.meaning,
    left: forward && at >= end ? 0 : left, // publishers may be faster than the search
    searched: lane.searched + page.searched,
    reachedMs: page.reached_ms ?? found.at(-1)?.timestamp_ms,
  };
}

/**
 * Takes over an earlier search, unless retention has deleted some of what it has searched.
 * @param {Lane} lane
 * @returns {Lane}
 */
function joined({ earlier, ...lane }) {
  if (!earlier || lane.at > earlier.began) return { ...lane, earlier };
  if (lane.at < earlier.began || lane.left < earlier.searched) return lane;
  const { at, reachedMs, searched, found } = earlier;
  return { ...lane, at, reachedMs, left: lane.left - searched, searched: lane.searched + searched, found: [...lane.found, ...found] };
}

/**
 * Merges the first messages of the lanes by time. Each lane keeps its order. Within a millisecond, an earlier
 * lane counts as older, so that a page is the same from both directions.
 * @param {Lane[]} lanes
 * @param {number} wanted
 * @param {1 | -1} direction
 * @returns {{shown: Message[], rest: Message[][]}}
 */
function merge(lanes, wanted, direction) {
  const rest = lanes.map((lane) => [...lane.found]);
  const shown = [];
  const earlier = (a, b) => (b.length > 0 && (a.length === 0 || direction * (b[0].timestamp_ms - a[0].timestamp_ms) < 0) ? b : a);
  const inTurn = direction > 0 ? rest : [...rest].reverse();
  while (shown.length < wanted && rest.some((list) => list.length > 0)) shown.push(inTurn.reduce(earlier).shift());
  return { shown, rest };
}

/**
 * Lists the lanes that may still have a message for the page, the most likely first.
 * @param {Lane[]} lanes
 * @param {number} wanted
 * @param {1 | -1} direction
 */
function unfinished(lanes, wanted, direction) {
  const last = merge(lanes, wanted, direction).shown[wanted - 1];
  const reached = (lane) => (lane.reachedMs === undefined ? -Number.MAX_VALUE : direction * lane.reachedMs);
  const lastLane = lanes.findIndex((lane) => lane.stream === last?.stream);
  const precedesLast = (lane, i) => !last || (reached(lane) - direction * last.timestamp_ms || direction * (i - lastLane)) < 0;
  const isOpen = (lane, i) => lane.left !== 0 && lane.found.length < wanted && precedesLast(lane, i);
  return lanes.filter((lane, i) => !lane.error && isOpen(lane, i)).sort((a, b) => reached(a) - reached(b) || a.searched - b.searched);
}

/**
 * @param {Lane[]} lanes
 * @param {number} wanted
 * @param {1 | -1} direction
 * @returns {Omit<Result, "state">}
 */
function resultOf(lanes, wanted, direction) {
  const { shown, rest } = merge(lanes, wanted, direction);
  const near = lanes.map((lane) => lane.began ?? lane.at ?? "");
  const far = lanes.map((lane, i) => (rest[i].length > 0 ? rest[i][0].offset + (direction < 0 ? 1 : 0) : lane.at ?? ""));
  // A search that was stopped before it asked each stream has no next page yet.
  const isPlaced = lanes.every((lane, i) => lane.error || near[i] !== "");
  const behind = isPlaced && lanes.some((lane) => lane.passed > 0);
  const ahead = isPlaced && lanes.some((lane, i) => lane.left > 0 || rest[i].length > 0);
  if (direction > 0) return { lanes, messages: shown, older: { before: near, more: behind }, newer: { offset: far, more: ahead } };
  return { lanes, messages: shown.reverse(), older: { before: far, more: ahead }, newer: { offset: near, more: behind } };
}

/**
 * Starts a search.
 * @param {string[]} streams
 * @param {Query} query
 * @param {(params: object) => Promise<Page>} read asks a node
 * @param {(result: Result) => void} tell gets the progress of a filter, and each final result
 * @returns {{stop: () => void, resume: () => Promise<void>, renew: () => Promise<void>}} renew looks for new messages too
 */
export function startSearch(streams, query, read, tell) {
  const forward = Boolean(query.offset || query.time);
  const direction = forward ? 1 : -1;
  const wanted = Number(query.count ?? defaultCount);
  let lanes = lanesOf(streams, query);
  let round = 0; // a stop or another run ends the one before
  const report = (state) => tell({ ...resultOf(lanes, wanted, direction), state });

  /** @param {Lane} lane */
  async function step(lane) {
    const place = forward ? { offset: lane.at, time: lane.at === undefined ? query.time : undefined } : { before: lane.at, after: lane.earlier?.began };
    // Most of many partitions add few messages to a page.
    const count = lane.began === undefined ? Math.min(Math.ceil((plainAtOnce * wanted) / lanes.length), wanted) : wanted - lane.found.length;
    return read({ stream: lane.stream, ...place, count, ...filterOf(query) })
      .then((page) => (page.meaning || !(query.key || query.record_from || query.record_until) ? page : Promise.reject(ignoredFilter)))
      .then((page) => joined(advanced(lane, page, forward)), (error) => ({ ...lane, error }));
  }

  /** @param {boolean} [quietly] keeps the last result on the screen until each stream has answered */
  async function run(quietly) {
    const own = ++round;
    // Each stream is asked at least once, so that the node refuses a bad query.
    const next = () => [...new Set([...lanes.filter((l) => l.began === undefined && !l.error), ...unfinished(lanes, wanted, direction)])];
    for (let open = next(); open.length > 0; open = next()) {
      if (isFiltered(query) && !(quietly && open[0].began === undefined)) report("running");
      const answers = await Promise.all(open.slice(0, isFiltered(query) ? 1 : plainAtOnce).map(step));
      if (own !== round) return;
      lanes = lanes.map((lane) => answers.find((answer) => answer.stream === lane.stream) ?? lane);
    }
    report(lanes.some((lane) => lane.error) ? "stopped" : "done");
  }

  run();
  return {
    stop() {
      round++;
      report("stopped");
    },
    resume() {
      const fresh = lanesOf(streams, query);
      lanes = lanes.map((lane, i) => ({ ...lane, error: fresh[i].error }));
      return run();
    },
    renew() {
      const isWorthKeeping = (lane) => isFiltered(query) && isLatest(query) && lane.searched > 0 && lane.found.length <= 2 * wanted;
      const before = lanes;
      lanes = lanesOf(streams, query).map((lane, i) => ({ ...lane, earlier: isWorthKeeping(before[i]) ? { ...before[i], earlier: undefined } : undefined }));
      return run(true);
    },
  };
}
