// JSON as a tree. It shows each value as it was written, because JSON.parse would round long
// numbers, reorder keys and drop repeated ones.
import { counted } from "./format.js";
import { html, useState } from "./html.js";

/** @typedef {{key?: string, source: string, children?: Node[]}} Node source is a scalar's text, "{" or "[". */
/** @typedef {(path: string[], source: string) => void} Pick receives a value that the user wants to filter by. */

const openDepth = 3;
const openChildren = 30;
const tokens = /"(?:[^"\\]|\\.)*"|[{}[\]]|[^\s,:{}[\]]+/g;

/**
 * @param {string} text
 * @returns {Node | undefined} nothing unless the text is an object or a list
 */
export function parseTree(text) {
  try {
    JSON.parse(text);
  } catch {
    return undefined;
  }
  const open = [{ source: "[", children: [] }];
  let key;
  for (const source of text.match(tokens)) {
    const parent = open.at(-1);
    if (source === "}" || source === "]") open.pop();
    else if (parent.source === "{" && key === undefined) key = JSON.parse(source);
    else {
      const node = { key, source, children: source === "{" || source === "[" ? [] : undefined };
      parent.children.push(node);
      if (node.children) open.push(node);
      key = undefined;
    }
  }
  const [root] = open[0].children;
  return root.children && root;
}

/** @param {{node: Node, label: string, path: string[], depth: number, pick: Pick}} props */
function Item({ node: { source, children }, label, path, depth, pick }) {
  const [open, setOpen] = useState(depth < openDepth && children?.length <= openChildren);
  const name = html`<span class="muted">${label}: </span>`;
  if (!children) {
    return html`
      <li>${name}<span class=${source[0] === '"' ? "string" : "literal"}>${source}</span>
        ${path.length > 0 && html`<button aria-label="Filter by ${path.join(".")}" onClick=${() => pick(path, source)}>filter</button>`}
      </li>`;
  }
  if (children.length === 0) return html`<li>${name}${source === "{" ? "{}" : "[]"}</li>`;
  return html`
    <li><details open=${open} onToggle=${(e) => setOpen(e.target.open)}>
      <summary>${name}${counted(children.length, source === "{" ? "field" : "item")}</summary>
      ${open && html`<${Tree} node=${{ children }} path=${path} depth=${depth + 1} pick=${pick} />`}
    </details></li>`;
}

/**
 * A path leaves out the positions in lists, so that a filter finds the value in any item.
 * @param {{node: Node, path?: string[], depth?: number, pick: Pick}} props
 */
export const Tree = ({ node, path = [], depth = 0, pick }) => html`
  <ul class="tree">${node.children.map((child, i) => html`
    <${Item} node=${child} label=${child.key ?? String(i)} path=${child.key === undefined ? path : [...path, child.key]} depth=${depth} pick=${pick} />`)}
  </ul>`;
