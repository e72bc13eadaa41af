// Live data. A view repeats its requests while its tab is visible. Each request passes the
// node's checks of session and rights, and no tab holds on to a connection.
import { get } from "./api.js";
import { store, useLayoutEffect, useState } from "./html.js";

export const paused = store(false);
// silences has an entry { why: "NODE: reason" } for each node that is missing from an answer on the screen.
export const silences = store([]);
// generation counts the calls of refresh.
export const generation = store(0);

// refresh reloads all data on the screen now.
export const refresh = () => generation.set(generation.get() + 1);

// useLive returns { data, error } for a path, or {} while it loads. If the node fails, data
// keeps the last answer. A false path loads nothing, and an everyMs of 0 loads once.
export function useLive(path, everyMs = 2000) {
  const [state, setState] = useState({});
  useLayoutEffect(() => {
    if (!path) return undefined;
    let timer;
    let ended = false;
    async function load() {
      const began = performance.now();
      const result = await get(path).then((data) => ({ data }), (error) => ({ error }));
      if (ended) return;
      const refused = result.error?.status < 500;
      setState((old) => ({ path, data: old.path === path && !refused ? old.data : undefined, ...result }));
      // A slow node gets longer breaks.
      if (everyMs) timer = setTimeout(loadWhenWatched, Math.max(everyMs, performance.now() - began));
    }
    function loadWhenWatched() {
      if (document.hidden || paused.get()) timer = setTimeout(loadWhenWatched, 250);
      else load();
    }
    load();
    return () => {
      ended = true;
      clearTimeout(timer);
    };
  }, [path, generation.use()]);
  const current = state.path === path ? state : {};
  const silent = Array.isArray(current.data?.unknown) ? current.data.unknown : [];
  useLayoutEffect(() => {
    if (silent.length === 0) return undefined;
    const own = silent.map((why) => ({ why }));
    silences.set([...silences.get(), ...own]);
    return () => silences.set(silences.get().filter((entry) => !own.includes(entry)));
  }, [silent.join()]);
  return current;
}
