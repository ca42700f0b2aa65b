// Saves records as files. They are read again, because the page has only the beginning of a long one.

import { ask } from "../api.js";
import { count } from "../format.js";
import { html, useEffect, useState } from "../lib.js";

const MAX_PLACES = 1000;
const KEPT_FILE_MS = 60_000;

/** In the order of each partition, so that `kstore produce` keeps the last value of a key last. */
export async function jsonLines(query, records, signal) {
  const places = records.map((each) => [each.partition, each.offset]).sort((one, other) => one[0] - other[0] || one[1] - other[1]);
  const lines = [];
  while (lines.length < places.length) {
    const found = await ask("download", { ...query, places: places.slice(lines.length, lines.length + MAX_PLACES) }, signal);
    lines.push(...found.lines);
  }
  return lines;
}

export async function valueBytes(query, record) {
  const { value, value_base64 } = JSON.parse((await jsonLines(query, [record]))[0]);
  return [value_base64 == null ? value : Uint8Array.from(atob(value_base64), (each) => each.charCodeAt(0))];
}

/** `read` gets a signal and a function for its progress, and returns the parts of the file. */
export function Download({ name, read, children }) {
  const [{ control, found, error }, setState] = useState({});
  useEffect(() => () => control?.abort(), [control]);
  async function save() {
    const own = new AbortController();
    setState({ control: own });
    try {
      const parts = await read(own.signal, (found) => setState({ control: own, found }));
      const href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
      Object.assign(document.createElement("a"), { href, download: name }).click();
      setTimeout(() => URL.revokeObjectURL(href), KEPT_FILE_MS);
      setState({});
    } catch (failure) {
      setState(own.signal.aborted ? {} : { error: `Nothing was saved. ${failure.message}` });
    }
  }
  return html`
    ${found == null
      ? html`<button aria-busy=${Boolean(control)} onClick=${control ? null : save}>${children}</button>`
      : html`<button onClick=${() => control.abort()}>Cancel the download (${count(found, "record")} so far)</button>`}
    ${error && html`<span class="banner bad" role="alert">${error}</span>`}`;
}
