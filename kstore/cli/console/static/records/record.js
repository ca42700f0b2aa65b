// One record, in one line or in full.

import { count, size, time } from "../format.js";
import { html, useState } from "../lib.js";
import { Badge } from "../widgets.js";
import { addressOfRecord } from "./address.js";
import { Download, jsonLines, valueBytes } from "./download.js";

const PREVIEW_LENGTH = 300;
const HEX_LINE_LENGTH = 16 * 3;
const MAX_JSON_DEPTH = 40;
const JSON_TOKEN = /"(?:[^"\\]|\\.)*"\s*:?|[{[]\s*[}\]]|[{}[\],]|[^\s{}[\],]+/g;
const JSON_ESCAPE = /(?:\\u[0-9a-fA-F]{4})+|\\./g;
const JSON_BEGINNING = /^[\s[]*(\{\s*)?"/;

/** Undefined for other text. */
function parsedJson(text) {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** JSON with the letters that its writer has escaped. Invisible characters stay escaped, and other text as it is. */
function readable({ text, form, is_cut }) {
  if (form === "text" || !text.includes("\\u")) return text;
  if (!(is_cut ? JSON_BEGINNING.test(text) : parsedJson(text))) return text;
  return text.replace(JSON_ESCAPE, (escape) => {
    const letters = escape.length > 2 && JSON.parse(`"${escape}"`);
    return letters && !/[\p{C}"\\]/u.test(letters.replace(/[\u200c\u200d]/g, "")) ? letters : escape;
  });
}

/** Indents the tokens of the text itself, because JSON.stringify would change large numbers. Null for other text. */
function formattedJson(text) {
  if (typeof parsedJson(text) !== "object") return null;
  let depth = 0;
  const newLine = () => `\n${"  ".repeat(Math.min(depth, MAX_JSON_DEPTH))}`;
  return text.match(JSON_TOKEN).map((token) => {
    if (token === "{" || token === "[") return depth++, token + newLine();
    if (token === "}" || token === "]") return depth--, newLine() + token;
    if (token === ",") return token + newLine();
    if (token.endsWith(":")) return html`<span class="name">${token.slice(0, -1).trimEnd()}</span>: `;
    return html`<span class=${token[0] === '"' ? "string" : "literal"}>${token.trimEnd()}</span>`;
  });
}

function hexDump(hex) {
  const lines = hex.match(new RegExp(`.{1,${HEX_LINE_LENGTH}}`, "g"));
  return lines.map((line, index) => {
    const characters = line.trim().split(" ").map((byte) => String.fromCharCode(parseInt(byte, 16)));
    const shown = characters.join("").replace(/[^ -~]/g, ".");
    return `${(16 * index).toString(16).padStart(4, "0")}  ${line.padEnd(HEX_LINE_LENGTH)} ${shown}`;
  }).join("\n");
}

/** The beginning of a key or value, or the place where the search has found its text. */
function Preview({ data, search }) {
  if (!data) return html`<i>null</i>`;
  if (data.hex) return html`<i>hex </i>${data.hex.slice(0, PREVIEW_LENGTH)}`;
  const text = readable(data);
  // Lower case has another length for some letters, so the text itself is searched.
  const match = search && new RegExp(search.replace(/[\\^$.*+?()[\]{}|/]/g, "\\$&"), "iu").exec(text);
  if (!match) return text.slice(0, PREVIEW_LENGTH);
  const [found, start, end] = [match.index, Math.max(0, match.index - 40), match.index + match[0].length];
  const after = text.slice(end, end + PREVIEW_LENGTH);
  return html`${start > 0 && "…"}${text.slice(start, found)}<mark>${text.slice(found, end)}</mark>${after}`;
}

function Label({ data }) {
  if (!data?.schema_id && !data?.error) return null;
  const text = [data.schema_id && `schema ${data.schema_id}`, data.error && "not decoded"].filter(Boolean).join(", ");
  return html`<span title=${data.error}><${Badge} tone=${data.error ? "warn" : ""}>${text}<//></span>`;
}

function Content({ data }) {
  if (!data) return html`<i>null</i>`;
  if (data.hex) return hexDump(data.hex);
  return (data.form !== "text" && formattedJson(readable(data))) || readable(data);
}

function Whole({ title, data }) {
  const facts = data && [size(data.size), data.form, data.schema_id && `schema ${data.schema_id}`, data.is_cut && "only the beginning is shown"];
  return html`
    <h3><bdi>${title}</bdi> <small>${facts?.filter(Boolean).join(", ")}</small></h3>
    ${data?.error && html`<p class="banner warn">Not decoded: ${data.error}</p>`}
    <pre><${Content} data=${data} /></pre>`;
}

export function Record({ record, query }) {
  const [isOpen, setOpen] = useState(query.start === "record");
  const hidden = record.header_count - record.headers.length;
  const name = `${query.topic}-${record.partition}-${record.offset}`;
  return html`
    <details open=${isOpen} onToggle=${(event) => setOpen(event.target.open)}>
      <summary class="line">
        <span>${time(record.timestamp)}</span>
        <span class="right">${record.partition}</span>
        <span class="right">${record.offset}</span>
        ${["key", "value"].map((part) => html`
          <span class=${part}><${Label} data=${record[part]} /><${Preview} data=${record[part]} search=${query.search?.trim()} /></span>`)}
      </summary>
      ${isOpen && html`
        <div class="whole">
          <div class="toolbar">
            <a href=${addressOfRecord(query, record)}>Link to this record</a>
            <${Download} name="${name}.jsonl" read=${() => jsonLines(query, [record])}>Download record<//>
            ${record.value && html`<${Download} name="${name}.bin" read=${() => valueBytes(query, record)}>Download value<//>`}
          </div>
          <${Whole} title="Key" data=${record.key} />
          <${Whole} title="Value" data=${record.value} />
          ${record.headers.map(([name, data]) => html`<${Whole} title="Header ${name}" data=${data} />`)}
          ${hidden > 0 && html`<p>${count(hidden, "more header")}</p>`}
        </div>`}
    </details>`;
}
