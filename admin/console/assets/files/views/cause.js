// Why a consumer lags, as far as the nodes can tell. They see subscriptions and credit, but not
// what an application does, and a consumer may store its offset without naming its subscription.
import { count, counted, period } from "../lib/format.js";

/**
 * @typedef {object} Subscription An entry of /api/v1/consumers.
 * @property {string} node
 * @property {string} protocol
 * @property {number} credit
 * @property {number} consumed
 * @property {string} [reference]
 * @property {string} [source] the node whose replica it reads
 * @property {number} [lag_messages] not sent yet; absent while the subscription's position is unknown
 * @property {number} [offset] of the last message sent
 * @property {number} [prefetch]
 * @property {string} [activity]
 * @property {string} [why]
 */
/** @typedef {[verdict: string, evidence: string]} Cause */

/** @param {Subscription} s */
export const isRelayed = (s) => Boolean(s.source) && s.source !== s.node;

/**
 * A Kafka Fetch names no group, so each active member accounts for one reader without a name.
 * @param {Subscription[]} subscriptions of one stream
 * @returns {number} how many of them may belong to any consumer
 */
function countUnnamed(subscriptions) {
  const { kafka = [], rest = [] } = Object.groupBy(subscriptions, (s) => (s.protocol === "kafka" ? "kafka" : "rest"));
  const unnamed = (list) => list.filter((s) => !s.reference).length;
  const members = kafka.filter((s) => s.reference && s.activity !== "waiting").length;
  return unnamed(rest) + Math.max(unnamed(kafka) - members, 0);
}

/**
 * @param {{others: Subscription[], seesAll: boolean, silent: string[]}} view
 * @returns {Cause}
 */
function absence({ others, seesAll, silent }) {
  const unnamed = countUnnamed(others);
  if (!seesAll) return ["None of your subscriptions has this name.", "You can't see those of other users."];
  if (silent.length > 0) return ["Nobody is connected to the nodes that answer.", `The consumer may be on ${silent.join(" or ")}.`];
  if (unnamed > 0) return ["No subscription has this name.", `The stream has ${counted(unnamed, "subscription")} without a name, which may be this consumer's.`];
  return ["Nobody is connected.", others.length > 0 ? "No subscription to the stream has this name." : "The stream has no subscription."];
}

/**
 * @param {Subscription} s
 * @param {number} [storedAgoMs]
 * @returns {Cause}
 */
function delay(s, storedAgoMs) {
  if (s.protocol === "kafka") {
    const committed = storedAgoMs === undefined ? "" : ` It last committed ${period(storedAgoMs)} ago.`;
    return ["A member of the Kafka group has this partition.", `Its fetches carry no name, so the nodes can't tell how far it has read.${committed}`];
  }
  /** @type {Cause} */
  const nothingYet = ["The subscription has received nothing yet.", "It may have started after these messages, or filter them out."];
  if (s.lag_messages === 0 && s.consumed === 0) return nothingYet;
  if (s.lag_messages === 0) {
    const stored = storedAgoMs === undefined ? "" : ` It last stored one ${period(storedAgoMs)} ago.`;
    return ["The application has not stored its offset.", `Node ${s.node} has nothing more to send. The application may still be at work, or store seldom.${stored}`];
  }
  const unsent = s.lag_messages === undefined ? "has sent nothing yet" : `has ${counted(s.lag_messages, "message")} still to send`;
  if (s.credit <= 0) {
    const awaited = s.protocol === "amqp" ? `an ack, because the prefetch is ${count(s.prefetch)}` : "credit";
    return ["The application is slow, or its network is.", `Node ${s.node} ${unsent}, and waits for ${awaited}.`];
  }
  if (!s.source) return ["The node names no replica to read from.", `The application is ready for more, and node ${s.node} ${unsent}.`];
  if (s.lag_messages === undefined) return nothingYet;
  return ["Messages are on their way.", `The application is ready for more, and node ${s.node} ${unsent}.`];
}

/**
 * @param {{lag_messages: number, age_ms?: number}} reader
 * @param {{own: Subscription[], others: Subscription[], seesAll: boolean, silent: string[], onDiskFrom?: number}} view
 *   the stream's subscriptions with the consumer's name and without it, the nodes that don't answer, and the end of the history
 * @returns {Cause | undefined} nothing without lag
 */
export function causeOf(reader, view) {
  if (reader.lag_messages === 0) return undefined;
  if (view.own.length === 0) return absence(view);
  const reading = view.own.filter((s) => s.activity !== "waiting");
  if (reading.length === 0) return ["Its subscriptions wait for their turn.", view.own[0].why ? `The group says: ${view.own[0].why}.` : ""];
  const slowest = reading.reduce((a, b) => (b.lag_messages > (a.lag_messages ?? -1) ? b : a));
  const [verdict, evidence] = delay(slowest, reader.age_ms);
  const way = [
    isRelayed(slowest) && `The node relays the stream from ${slowest.source}.`,
    slowest.offset + 1 < view.onDiskFrom && "The leader has the next messages only in the bucket.",
  ];
  return [verdict, [evidence, ...way].filter(Boolean).join(" ")];
}
