// Saves records as files. They are read again, because the page has only the beginning of a long one.

import { ask } from "../api.js";
import { html, useState } from "../lib.js";

const MAX_PLACES = 1000;
const KEPT_FILE_MS = 60_000;

/** In the order of each partition, so that `kstore produce` keeps the last value of a key last. */
export async function jsonLines(query, records) {
  const places = records.map((each) => [each.partition, each.offset]).sort((one, other) => one[0] - other[0] || one[1] - other[1]);
  const lines = [];
  while (lines.length < places.length) {
    const found = await ask("download", { ...query, places: places.slice(lines.length, lines.length + MAX_PLACES) });
    lines.push(...found.lines);
  }
  return lines;
}

export async function valueBytes(query, record) {
  const { value, value_base64 } = JSON.parse((await jsonLines(query, [record]))[0]);
  return [value_base64 == null ? value : Uint8Array.from(atob(value_base64), (each) => each.charCodeAt(0))];
}

/** `read` returns the parts of the file. */
export function Download({ name, read, children }) {
  const [{ isBusy, error }, setState] = useState({});
  async function save() {
    setState({ isBusy: true });
    try {
      const href = URL.createObjectURL(new Blob(await read(), { type: "application/octet-stream" }));
      Object.assign(document.createElement("a"), { href, download: name }).click();
      setTimeout(() => URL.revokeObjectURL(href), KEPT_FILE_MS);
      setState({});
    } catch (failure) {
      setState({ error: failure.message });
    }
  }
  return html`
    <button aria-busy=${isBusy} onClick=${isBusy ? null : save}>${children}</button>
    ${error && html`<span class="banner bad" role="alert">${error}</span>`}`;
}
