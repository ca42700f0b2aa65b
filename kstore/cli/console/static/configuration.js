// The configuration of a topic or of a broker.

import { ask } from "./api.js";
import { text, withUnit } from "./format.js";
import { html, useEffect, useState } from "./lib.js";
import { Badge, Card, Table, useFilter } from "./widgets.js";

function Value({ row }) {
  if (row.is_secret) return html`<i>secret</i>`;
  const meaning = withUnit(row.key, row.value);
  return meaning ? html`${meaning} <small>${row.value}</small>` : text(row.value);
}

const CONFIGS = [
  { title: "Key", key: "key" },
  { title: "Value", key: "value", cell: (row) => html`<${Value} row=${row} />` },
  { title: "Source", key: "source", cell: ({ source }) => (source === "default" ? source : html`<${Badge} tone="accent">${source}<//>`) },
];

export function Configuration({ topic, broker }) {
  const [isWanted, filter] = useFilter("Filter keys");
  const [{ configs, error }, setFound] = useState({});
  useEffect(() => {
    ask("configuration", { topic, broker }).then(setFound, (failure) => setFound({ error: failure.message }));
  }, [topic, broker]);
  if (error) return html`<p class="banner warn" role="alert">${error}</p>`;
  const rows = configs?.filter((row) => isWanted(row.key)) ?? [];
  return html`
    <div class="toolbar">${filter}</div>
    <${Card}><${Table} columns=${CONFIGS} rows=${rows} id=${(row) => row.key} empty=${configs ? "No keys." : "Loading…"} /><//>`;
}
