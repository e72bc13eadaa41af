// The address holds the state of a view, as in #/streams?filter=orders. Names go into the
// query, because a browser would shorten a path that contains "..".
import { store } from "./html.js";

function current() {
  const [, view, query] = /^#?\/?([^?]*)\??(.*)$/.exec(location.hash);
  return { view: view || "overview", params: Object.fromEntries(new URLSearchParams(query)) };
}

export const route = store(current());
addEventListener("hashchange", () => route.set(current()));

export function href(view, params = {}) {
  const query = String(new URLSearchParams(Object.entries(params).filter(([, value]) => value != null && value !== "")));
  return `#/${view}${query && "?"}${query}`;
}

export const go = (view, params) => location.assign(href(view, params));

// setParams changes the address without adding to the browser's history.
export function setParams(changes) {
  const { view, params } = route.get();
  history.replaceState(null, "", href(view, { ...params, ...changes }));
  route.set(current());
}
