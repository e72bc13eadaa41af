// Templates and state. Every view builds its elements through this module, so a client's
// text can neither become markup nor hide or reverse the text around it.
import htm from "../thirdparty/htm.js";
import { h, useLayoutEffect, useState } from "../thirdparty/preact.js";
import { visible } from "./format.js";

export { render, useLayoutEffect, useMemo, useRef, useState } from "../thirdparty/preact.js";

function clean(child) {
  if (Array.isArray(child)) return child.map(clean);
  return typeof child === "string" ? visible(child) : child;
}

/** @type {(template: TemplateStringsArray, ...values: unknown[]) => any} */
export const html = htm.bind((type, props, ...children) => {
  for (const name of ["title", "aria-label"]) {
    if (props?.[name]) props[name] = clean(props[name]);
  }
  return h(type, props, ...clean(children));
});

// A store is a shared value. A component that calls use() renders again when it changes.
export function store(value) {
  const listeners = new Set();
  return {
    get: () => value,
    set(next) {
      value = next;
      for (const listener of listeners) listener(next);
    },
    use() {
      const [, listener] = useState(value);
      useLayoutEffect(() => {
        listeners.add(listener);
        return () => listeners.delete(listener);
      }, []);
      return value;
    },
  };
}

// A saved store survives a reload, and all tabs share it.
export function savedStore(key) {
  const load = () => JSON.parse(localStorage.getItem(key));
  const inner = store(load());
  addEventListener("storage", (event) => event.key === key && inner.set(load()));
  return {
    ...inner,
    set(next) {
      localStorage.setItem(key, JSON.stringify(next));
      inner.set(next);
    },
  };
}
