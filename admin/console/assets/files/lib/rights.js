// What the user may do beyond the rights of a tag. The node checks each request all the same.
import { session, url } from "./api.js";
import { useLive } from "./live.js";

const everyMs = 10_000;

/**
 * @param {string} vhost
 * @param {string} stream or a super stream
 * @returns {{read?: boolean, publish?: boolean}}
 */
export const useRights = (vhost, stream) => useLive(url("/console/stream/rights", { vhost, stream }), everyMs).data ?? {};

/** @returns {string[]} the virtual hosts in which a policymaker may change retention */
export function useOwnVHosts() {
  const { user, administrator } = session.get() ?? {};
  /** @type {{name: string, users: string[]}[]} */
  const vhosts = useLive("/api/v1/vhosts", everyMs).data ?? [];
  return vhosts.filter((v) => administrator || v.users.includes(user)).map((v) => v.name);
}
