// Requests to the node, and the session that they use.
import { hex } from "./format.js";
import { savedStore, store } from "./html.js";

const sessionHeader = "X-Millrace-Session";
// A hung node must not leave old stats on the screen without a warning.
const readTimeoutMs = 10_000;

export const session = savedStore("millrace.session");
export const signOutReason = store(null);

// url adds a query to a path. A Uint8Array stands for a name that is not UTF-8.
export function url(path, params) {
  const encode = (value) => (value instanceof Uint8Array ? Array.from(value, (byte) => `%${hex(byte)}`).join("") : encodeURIComponent(value));
  const pairs = Object.entries(params).filter(([, value]) => value != null);
  return `${path}?${pairs.map(([key, value]) => `${key}=${encode(value)}`).join("&")}`;
}

/** @param {boolean} unsure the request was a change, which the node may have made before the connection broke */
function silence(unsure) {
  const { node, others = {} } = session.get() ?? {};
  const consoles = Object.entries(others).map(([name, address]) => (address ? `${name} at ${address}` : name));
  const steps = [unsure && "it may have made the change, so look before you repeat it", consoles.length > 0 && `the console of ${consoles.join(" or ")}`];
  return Object.assign(new Error(`${node ? `Node ${node}` : "The node"} does not answer`), { unsure, advice: steps.filter(Boolean).join("; ") });
}

/**
 * Sends a request. The node refuses a change that has a blocking finding, unless the guard accepts its kind.
 * @param {string} method
 * @param {string} path
 * @param {object} [body]
 * @param {Record<string, string>} [headers]
 * @param {import("./guard.js").Guard} [guard] receives the findings
 */
export async function call(method, path, body, headers, guard) {
  const accept = method === "GET" || !path.startsWith("/api/v1/") ? "" : `${path.includes("?") ? "&" : "?"}accept=${guard?.accept ?? ""}`;
  const dryRun = accept && method === "DELETE" && body?.dry_run ? "&dry_run=true" : ""; // some gateways drop that body
  const token = session.get()?.token ?? "new";
  const unanswered = () => Promise.reject(silence(method !== "GET" && !body?.dry_run && path !== "/console/session"));
  // location.origin omits any password in the page's address, which fetch would refuse.
  const response = await fetch(location.origin + path + accept + dryRun, {
    method,
    headers: { [sessionHeader]: token, "Content-Type": "application/json", ...headers },
    body: body && JSON.stringify(body),
    signal: method === "GET" ? AbortSignal.timeout(readTimeoutMs) : null,
  }).catch(unanswered);
  const isJSON = response.headers.get("Content-Type") === "application/json";
  const isFromProxy = !isJSON && response.status >= 500 && path !== "/readyz";
  const answer = await (isFromProxy ? Promise.reject() : response[isJSON ? "json" : "text"]()).catch(unanswered);
  guard?.findings.push(...answer?.findings ?? JSON.parse(`[${response.headers.get("Millrace-Finding") ?? ""}]`));
  if (response.ok) return answer;
  const error = Object.assign(new Error(answer.message ?? (answer.trim() || response.statusText)), {
    advice: answer.try?.includes("openapi.yaml") ? undefined : answer.try, // that one is for programs
    code: answer.code, status: response.status, partly: answer.cause === "partly_done", unsure: response.status >= 500,
  });
  if (response.status === 401 && session.get()?.token === token) {
    signOutReason.set(error);
    session.set(null);
  }
  throw error;
}

export const get = (path) => call("GET", path);

export async function signIn(user, password) {
  const credentials = btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)));
  session.set(await call("POST", "/console/session", undefined, { Authorization: `Basic ${credentials}` }));
  signOutReason.set(null);
}

export async function signOut() {
  // Even if the node is unreachable, the session is useless without its token.
  const ended = call("DELETE", "/console/session").catch(() => {});
  await Promise.race([ended, new Promise((resolve) => setTimeout(resolve, 1000))]);
  session.set(null);
}
