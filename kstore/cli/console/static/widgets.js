// The parts that several pages share.

import { number, text } from "./format.js";
import { html, useMemo, useState } from "./lib.js";

const PAGE_ROWS = 100;
const collator = new Intl.Collator("en", { numeric: true });

export const Badge = ({ tone = "", children }) => html`<span class="badge ${tone}">${children}</span>`;

export const Tile = ({ label, value, detail, tone = "" }) => html`
  <div class="tile ${tone}"><dt>${label}</dt><dd>${value}</dd>${detail && html`<dd class="detail">${detail}</dd>`}</div>`;

export const Card = ({ title, children }) => html`<section class="card">${title && html`<h2>${title}</h2>`}${children}</section>`;

export const Meter = ({ value, max, label }) => html`
  <span class="gauge"><meter value=${value} max=${max || 1} aria-label=${label}></meter>${label}</span>`;

export const Field = ({ label, wide, children }) => html`<label class=${wide ? "wide" : ""}><span>${label}</span>${children}</label>`;

/** A column of numbers. */
export const numeric = (title, key, format = number, hint) => ({ title, key, hint, right: true, cell: (row) => format(row[key]) });

/** A phone leaves this column out, so that the important ones fit. */
export const minor = (column) => ({ ...column, isMinor: true });

const classOf = ({ right, isMinor }) => `${right ? "right" : ""} ${isMinor ? "minor" : ""}`;

function compare(one, other) {
  if (typeof one === "string" || typeof other === "string") return collator.compare(one ?? "", other ?? "");
  return (one ?? -1) - (other ?? -1);
}

/** `columns` have a `title`, a `key` to sort by, and may have a function `cell`. `id` names a row. */
export function Table({ columns, rows, id, empty }) {
  const [order, setOrder] = useState({});
  const [wantedPage, setPage] = useState(0);
  const sorted = useMemo(
    () => (order.key ? [...rows].sort((one, other) => order.sign * compare(one[order.key], other[order.key])) : rows),
    [rows, order],
  );
  if (!rows.length) return html`<p class="empty">${empty}</p>`;
  const pages = Math.ceil(rows.length / PAGE_ROWS);
  const page = Math.min(wantedPage, pages - 1);
  const sortBy = ({ key, right }) => setOrder({ key, sign: key === order.key ? -order.sign : right ? -1 : 1 });
  const direction = ({ key }) => (key !== order.key ? null : order.sign > 0 ? "ascending" : "descending");
  const heading = (column) => html`
    <th scope="col" class=${classOf(column)} aria-sort=${direction(column)} title=${column.hint}>
      <button onClick=${() => sortBy(column)}>${column.title}</button>
    </th>`;
  const cell = (row, column) => html`<td class=${classOf(column)}>${column.cell ? column.cell(row) : text(row[column.key])}</td>`;
  return html`
    <div class="scroll">
      <table>
        <thead><tr>${columns.map(heading)}</tr></thead>
        <tbody>
          ${sorted.slice(page * PAGE_ROWS, (page + 1) * PAGE_ROWS).map(
            (row) => html`<tr key=${id(row)}>${columns.map((column) => cell(row, column))}</tr>`,
          )}
        </tbody>
      </table>
    </div>
    ${pages > 1 && html`
      <div class="pager">
        <button disabled=${page === 0} onClick=${() => setPage(page - 1)}>Previous</button>
        <span>Page ${page + 1} of ${pages}, ${number(rows.length)} rows</span>
        <button disabled=${page === pages - 1} onClick=${() => setPage(page + 1)}>Next</button>
      </div>`}`;
}

/** Returns a test for names, and the field with which the user sets it. */
export function useFilter(label) {
  const [wanted, setWanted] = useState("");
  const field = html`
    <input type="search" aria-label=${label} placeholder="${label}  ( / )" value=${wanted}
      onInput=${(event) => setWanted(event.target.value)} />`;
  return [(name) => name.toLowerCase().includes(wanted.trim().toLowerCase()), field];
}
