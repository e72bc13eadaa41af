// Actions on nodes and their connections.
import { call, get, session, url } from "../lib/api.js";
import { command, counted } from "../lib/format.js";

const drainPath = (node) => url("/api/v1/cluster/member/drain", { node });

export const drain = ({ node, leaders }) => ({
  label: "Drain",
  title: `Drain ${node}`,
  command: () => command("node drain", [node]),
  async preview(_, guard) {
    await guard.check("PUT", drainPath(node));
    const check = await get(url("/api/v1/cluster/member/stop", { node }));
    const advice = check.safe ? "You can stop the node afterwards." : `Do not stop the node: ${check.metadata || check.streams[0]}.`;
    return { text: `This moves ${counted(leaders, "leader")} away and gives the node nothing new. ${advice}` };
  },
  run: (_, guard) => guard.call("PUT", drainPath(node)),
});

export const undrain = ({ node }) => ({
  label: "Undrain",
  title: `Let ${node} lead again`,
  command: () => command("node undrain", [node]),
  run: () => call("DELETE", drainPath(node)),
});

export const closeConnection = ({ name, node, user, publishers, subscriptions }) => ({
  label: "Close",
  title: `Close connection ${name}`,
  right: user === session.get()?.user ? "user" : "administrator",
  danger: true,
  command: () => command("connection close", [name], { node }),
  preview: async () => ({ text: `This ends ${counted(publishers, "publisher")} and ${counted(subscriptions, "subscription")}. The client may connect again.` }),
  run: () => call("DELETE", url("/api/v1/connection", { name, node })),
});
