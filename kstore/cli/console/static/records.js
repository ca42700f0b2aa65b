// The records of a topic: where to begin, what to search for, and each record in one line or in full.

import { count, number, size, time } from "./format.js";
import { html, useEffect, useMemo, useRef, useState } from "./lib.js";
import { Reading } from "./reading.js";
import { Field } from "./widgets.js";
import { numberOrNull } from "./write.js";

const PREVIEW_LENGTH = 300;
const HEX_LINE_LENGTH = 16 * 3;
const MAX_JSON_DEPTH = 40;
const JSON_TOKEN = /"(?:[^"\\]|\\.)*"\s*:?|[{[]\s*[}\]]|[{}[\],]|[^\s{}[\],]+/g;

/** Indents the tokens of the text itself, because JSON.stringify would change large numbers. Null for other text. */
function formattedJson(text) {
  try {
    if (typeof JSON.parse(text) !== "object") return null;
  } catch {
    return null;
  }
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
    const readable = characters.join("").replace(/[^ -~]/g, ".");
    return `${(16 * index).toString(16).padStart(4, "0")}  ${line.padEnd(HEX_LINE_LENGTH)} ${readable}`;
  }).join("\n");
}

/** The beginning of a key or value, or the place where the search has found its text. */
function Preview({ data, search }) {
  if (!data) return html`<i>null</i>`;
  if (data.hex) return html`<i>hex </i>${data.hex.slice(0, PREVIEW_LENGTH)}`;
  const found = search ? data.text.toLowerCase().indexOf(search.toLowerCase()) : -1;
  if (found < 0) return data.text.slice(0, PREVIEW_LENGTH);
  const [start, end] = [Math.max(0, found - 40), found + search.length];
  const after = data.text.slice(end, end + PREVIEW_LENGTH);
  return html`${start > 0 && "…"}${data.text.slice(start, found)}<mark>${data.text.slice(found, end)}</mark>${after}`;
}

function Whole({ title, data }) {
  const content = !data ? html`<i>null</i>` : data.hex ? hexDump(data.hex) : (formattedJson(data.text) ?? data.text);
  return html`
    <h3><bdi>${title}</bdi> <small>${data && size(data.size)}${data?.is_cut && ", only the beginning is shown"}</small></h3>
    <pre>${content}</pre>`;
}

function Record({ record, search }) {
  const [isOpen, setOpen] = useState(false);
  const hidden = record.header_count - record.headers.length;
  return html`
    <details onToggle=${(event) => setOpen(event.target.open)}>
      <summary class="line">
        <span>${time(record.timestamp)}</span>
        <span class="right">${record.partition}</span>
        <span class="right">${record.offset}</span>
        <span><${Preview} data=${record.key} search=${search} /></span>
        <span><${Preview} data=${record.value} search=${search} /></span>
      </summary>
      ${isOpen && html`
        <div class="whole">
          <${Whole} title="Key" data=${record.key} />
          <${Whole} title="Value" data=${record.value} />
          ${record.headers.map(([name, data]) => html`<${Whole} title="Header ${name}" data=${data} />`)}
          ${hidden > 0 && html`<p>${count(hidden, "more header")}</p>`}
        </div>`}
    </details>`;
}

function Progress({ reading }) {
  const { query, records, done, total, isRunning } = reading;
  const found = count(records.length, query.search ? "matching record" : "record");
  const skipped = reading.skipped > 0 && `, ${count(reading.skipped, "offset")} skipped to keep up`;
  const detail = query.follow ? skipped : `, ${number(done)} of ${count(total, "offset")} read`;
  const state = isRunning ? (query.follow ? "Following" : "Reading") : reading.hasMore ? "Paused" : "Complete";
  return html`
    <div class="toolbar">
      ${!query.follow && html`<progress value=${reading.hasMore ? done : 1} max=${reading.hasMore ? total || 1 : 1} aria-label="Offsets read" />`}
      <span id="progress">${state}: ${found}${detail}</span>
      ${reading.hasMore && html`
        <button onClick=${() => (isRunning ? reading.stop() : reading.run())}>${isRunning ? "Stop" : "Continue"}</button>`}
    </div>`;
}

const STARTS = { latest: "Latest records", beginning: "Beginning", offset: "Offset", time: "Time" };
const PLACES = {
  offset: { label: "Offset", type: "number", placeholder: "0" },
  time: { label: "Time, UTC", type: "text", placeholder: "-1h or 2024-05-01 12:00", pattern: "(?!-?[0-9]+$).+" },
};

export function Records({ topic, data }) {
  const form = useRef();
  const [start, setStart] = useState("latest");
  const [reading, setReading] = useState(null);
  const [, redraw] = useState();

  function begin(follow) {
    const { place, partition, search } = Object.fromEntries(new FormData(form.current));
    // A search is meant for the whole topic, unless it follows.
    const chosen = search && start === "latest" && !follow ? "beginning" : start;
    setStart(chosen);
    const from = follow ? "latest" : (place ?? chosen);
    setReading(new Reading({ topic, from, partition: numberOrNull(partition), search, follow }, () => redraw({})));
  }

  useEffect(() => begin(false), [topic]);
  useEffect(() => {
    reading?.run();
    return () => reading?.stop();
  }, [reading]);

  const isNewestFirst = reading?.query.from === "latest";
  const rows = useMemo(() => {
    const records = reading?.records ?? [];
    const shown = isNewestFirst ? [...records].sort((one, other) => one.timestamp - other.timestamp).reverse() : records;
    return shown.map((each) => html`<${Record} key="${each.partition}-${each.offset}" record=${each} search=${reading.query.search} />`);
  }, [reading?.records]);
  const { label, ...place } = PLACES[start] ?? {};
  return html`
    <form class="toolbar" ref=${form} onSubmit=${(event) => (event.preventDefault(), begin(false))}>
      <${Field} label="From">
        <select name="start" value=${start} onChange=${(event) => setStart(event.target.value)}>
          ${Object.entries(STARTS).map(([value, title]) => html`<option value=${value}>${title}</option>`)}
        </select>
      <//>
      ${label && html`<${Field} key=${start} label=${label}><input name="place" required ...${place} /><//>`}
      <${Field} key="partition" label="Partition"><input name="partition" type="number" min="0" max=${data.partitions - 1} placeholder="all" /><//>
      <${Field} key="search" label="Search in keys, values and headers" wide><input name="search" type="search" placeholder="text  ( / )" /><//>
      <button class="primary">Show</button>
      <button type="button" onClick=${() => begin(true)}>Follow</button>
    </form>
    ${reading && html`
      <${Progress} reading=${reading} />
      ${reading.error && html`<p class="banner bad" role="alert">${reading.error}</p>`}
      ${reading.unreachable.length > 0 && html`
        <p class="banner warn">These partitions cannot be read at the moment: ${reading.unreachable.join(", ")}</p>`}
      <section class="card records" aria-label="Records">
        <div class="line heading"><span>Time, UTC</span><span class="right">Partition</span><span class="right">Offset</span><span>Key</span><span>Value</span></div>
        ${rows}
        ${!rows.length && html`<p class="empty">${reading.isRunning ? "Waiting for records…" : "No records."}</p>`}
      </section>`}`;
}
