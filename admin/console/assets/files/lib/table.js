// Tables that filter, sort and page. Their state is part of the address.
//
// A column is { name, value(row), show(value, row), numeric, hint }. Filters, sorting and CSV
// use value, and the screen uses show. A column without value holds buttons or a picture.
import { save } from "./download.js";
import { count, visible } from "./format.js";
import { html, useMemo } from "./html.js";
import { route, setParams } from "./route.js";

const pageRows = 50;
const collator = new Intl.Collator("en", { numeric: true });

export const text = (name, value, show = (v) => v || "–", hint = undefined) => ({ name, value, show, hint });
export const number = (name, value, show = count, hint = undefined) => ({ name, value, show, hint, numeric: true });
export const picture = (name, show) => ({ name, show: (_, row) => show(row) });
export const buttons = (show) => ({ ...picture("Actions", (row) => html`<div class="buttons">${show(row)}</div>`), unlabelled: true });

function select(rows, columns, filter, sort, partsOf) {
  const wanted = filter.toLowerCase();
  const searched = columns.filter((c) => c.value && !c.numeric);
  const matches = (row) => searched.some((c) => String(c.value(row) ?? "").toLowerCase().includes(wanted));
  const found = rows.filter((row) => !wanted || matches(row) || partsOf?.(row)?.some(matches));
  const by = columns.find((c) => c.value && c.name === sort.replace(/^-/, ""));
  if (!by) return found;
  const compare = by.numeric ? (a, b) => (a ?? -1) - (b ?? -1) : (a, b) => collator.compare(a ?? "", b ?? "");
  const direction = sort.startsWith("-") ? -1 : 1;
  return found.sort((a, b) => direction * compare(by.value(a), by.value(b)));
}

function download(name, rows, columns) {
  // A spreadsheet would run text that starts like a formula.
  const cell = (v) => (typeof v === "string" ? `"${visible(v).replace(/^\s*[=+@-]/, "'$&").replaceAll('"', '""')}"` : v ?? "");
  const lines = [columns.map((c) => c.name), ...rows.map((row) => columns.map((c) => c.value(row)))];
  save(`${name}.csv`, lines.map((line) => `${line.map(cell).join(",")}\r\n`));
}

function Header({ column: { name, value, numeric, hint, unlabelled }, sort, onSort }) {
  const order = { [name]: "ascending", [`-${name}`]: "descending" }[sort];
  const descending = order ? order === "ascending" : numeric;
  return html`
    <th scope="col" class=${numeric ? "number" : ""} aria-sort=${order} title=${hint}>
      ${value && onSort
        ? html`<button onClick=${() => onSort(descending ? `-${name}` : name)}>${name}</button>`
        : html`<span class=${unlabelled ? "unseen" : ""}>${name}</span>`}
    </th>`;
}

// Grid shows rows as given. rowKey keeps the focus on its row when the order changes.
// details may return content for a further row below its row.
export function Grid({ name, rows, columns, empty, sort, onSort, details, rowKey = (_, i) => i }) {
  if (rows.length === 0) return html`<p class="empty">${empty ?? `No ${name}.`}</p>`;
  const cell = (c, row) => html`
    <td class=${c.numeric ? "number" : ""} data-label=${c.unlabelled ? undefined : c.name}>${c.show(c.value?.(row), row)}</td>`;
  function lines(row, i) {
    const [key, more] = [rowKey(row, i), details?.(row)];
    const line = html`<tr key=${key}>${columns.map((c) => cell(c, row))}</tr>`;
    return more ? [line, html`<tr key="details of ${key}" class="details"><td colspan=${columns.length}>${more}</td></tr>`] : [line];
  }
  return html`
    <table aria-label=${name} class=${columns.length > 3 ? "wide" : ""}>
      <thead><tr>${columns.map((c) => html`<${Header} column=${c} sort=${sort} onSort=${onSort} />`)}</tr></thead>
      <tbody>${rows.flatMap(lines)}</tbody>
    </table>`;
}

// Table adds the controls to a Grid. sort names a column, with "-" for descending order.
// partsOf may return the rows that a row sums up. The filter searches those too, and a download has them instead.
export function Table({ name, rows, columns, empty, rowKey, details, partsOf, sort: defaultSort = "" }) {
  const { params } = route.use();
  const [filter = "", sort = defaultSort, wantedPage] = ["filter", "sort", "page"].map((key) => params[`${name}.${key}`]);
  const set = (key, value) => setParams({ [`${name}.page`]: null, [`${name}.${key}`]: value });
  const found = useMemo(() => select(rows, columns, filter, sort, partsOf), [rows, filter, sort]);
  const pages = Math.ceil(found.length / pageRows);
  const page = Math.max(Math.min(parseInt(wantedPage, 10) || 1, pages), 1);
  return html`
    ${(rows.length > 5 || filter) && html`
      <div class="toolbar">
        <input type="search" aria-label="Filter ${name}" placeholder="Filter" value=${filter} onInput=${(e) => set("filter", e.target.value)} />
        <span class="muted">${filter && `${count(found.length)} of `}${count(rows.length)} ${name}</span>
        <button onClick=${() => download(name, [...new Set(found.flatMap((row) => partsOf?.(row) ?? [row]))], columns.filter((c) => c.value))}>CSV</button>
      </div>`}
    <${Grid} ...${{ name, columns, sort, rowKey, details }} rows=${found.slice((page - 1) * pageRows, page * pageRows)}
      empty=${filter ? "Nothing matches the filter." : empty} onSort=${(by) => set("sort", by)} />
    ${pages > 1 && html`
      <div class="toolbar">
        <span class="muted">Page ${page} of ${count(pages)}</span>
        <button disabled=${page === 1} onClick=${() => set("page", page - 1)}>Previous</button>
        <button disabled=${page === pages} onClick=${() => set("page", page + 1)}>Next</button>
      </div>`}`;
}
