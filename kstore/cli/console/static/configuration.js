// The configuration of a topic or of a broker.

import { useResponse } from "./api.js";
import { text, withUnit } from "./format.js";
import { html } from "./lib.js";
import { Badge, Card, Table, useFilter } from "./widgets.js";

function Value({ row }) {
  if (row.is_secret) return html`<i>secret</i>`;
  if (row.isUnused) return html`<i>does not apply without the policy delete</i> <small>${row.value}</small>`;
  const meaning = withUnit(row.key, row.value);
  return meaning ? html`${meaning} <small>${row.value}</small>` : text(row.value);
}

const CONFIGS = [
  { title: "Key", key: "key" },
  { title: "Value", key: "value", cell: (row) => html`<${Value} row=${row} />` },
  { title: "Source", key: "source", cell: ({ source }) => (source === "default" ? source : html`<${Badge} tone="accent">${source}<//>`) },
];

const DELETION_LIMIT = /^(local\.)?retention\.(ms|bytes)$/;

/** `subject` has a `topic` or a `broker`. The result has `configs` and `safety`, or else an `error`. */
// Each request asks several brokers, and settings seldom change.
const REFRESH_MS = 10_000;

export function useConfiguration(subject) {
  const { content, failure, isOwn } = useResponse("configuration", subject, REFRESH_MS);
  return failure ? { error: failure.message } : isOwn ? content : {};
}

export const Safety = ({ configuration: { safety, error } }) => html`
  <p id="safety" class="banner">${error ? `The configuration is unknown: ${error}` : (safety ?? "Loading…")}</p>`;

export function Configuration({ configuration: { configs, error } }) {
  const [isWanted, filter] = useFilter("Filter keys");
  const deletes = configs?.find((row) => row.key === "cleanup.policy")?.value?.includes("delete");
  const rows = (configs ?? []).filter((row) => isWanted(row.key)).map((row) => ({ ...row, isUnused: !deletes && DELETION_LIMIT.test(row.key) }));
  return html`
    <div class="toolbar">${filter}</div>
    <${Card}>
      <${Table} columns=${CONFIGS} rows=${rows} id=${(row) => row.key} empty=${configs ? "No keys." : error ? "The console keeps trying." : "Loading…"} />
    <//>`;
}
