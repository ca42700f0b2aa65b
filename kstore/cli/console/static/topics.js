// The list of the topics, and one topic with its records, partitions and configuration.

import { ask } from "./api.js";
import { count, link, number, rate, size } from "./format.js";
import { html, useEffect, useState } from "./lib.js";
import { PARTITION, REPLICAS, TOPIC } from "./overview.js";
import { Plot } from "./plot.js";
import { Records } from "./records.js";
import { Badge, Card, Field, Table, Tile, numeric, useFilter } from "./widgets.js";
import { Write, numberOrNull } from "./write.js";

const TOPICS = [
  TOPIC,
  numeric("Partitions", "partitions"),
  numeric("Replicas", "replicas"),
  numeric("Records", "records", number, "Offsets from the first to the end. Transaction markers and compacted records count too"),
  numeric("Size", "size", size, "One copy"),
  numeric("Records/s", "rate", rate),
  {
    title: "State",
    key: "failing",
    cell: (row) => (row.failing ? html`<${Badge} tone="bad">${number(row.failing)} not in sync<//>` : html`<${Badge} tone="good">in sync<//>`),
  },
];

const PARTITIONS = [
  PARTITION,
  { title: "Leader", key: "leader", cell: (row) => (row.leader < 0 ? html`<${Badge} tone="bad">offline<//>` : row.leader) },
  REPLICAS,
  numeric("First offset", "first_offset"),
  numeric("End offset", "end_offset"),
  numeric("Size", "size", size),
];

const CONFIGS = [
  { title: "Key", key: "key" },
  { title: "Value", key: "value" },
  { title: "Source", key: "is_own", cell: (row) => (row.is_own ? html`<${Badge} tone="accent">topic<//>` : "default") },
];

const Create = () => html`
  <${Write} title="Create a topic" action="create"
    request=${(form) => ({ ...form, partitions: numberOrNull(form.partitions), replicas: numberOrNull(form.replicas) })}>
    <${Field} label="Name" wide><input name="topic" required /><//>
    <${Field} label="Partitions"><input name="partitions" type="number" min="1" placeholder="default" /><//>
    <${Field} label="Replicas"><input name="replicas" type="number" min="1" placeholder="default" /><//>
    <${Field} label="Configuration, one key per line" wide><textarea name="configs" rows="3" placeholder="retention.ms=7d" /><//>
  <//>`;

function produceRequest(topic, { key, value, headers, partition, tombstone }) {
  return { topic, key: key || null, value: tombstone ? null : value, headers, partition: numberOrNull(partition) };
}

const Produce = ({ topic }) => html`
  <${Write} title="Produce a record" action="produce" request=${(form) => produceRequest(topic, form)}>
    <${Field} label="Key"><input name="key" placeholder="none" /><//>
    <${Field} label="Partition"><input name="partition" type="number" min="0" placeholder="by the key" /><//>
    <${Field} label="Value" wide><textarea name="value" rows="6" /><//>
    <${Field} label="Headers, one per line" wide><textarea name="headers" rows="2" placeholder="trace=7" /><//>
    <label class="check wide"><input type="checkbox" name="tombstone" /> A tombstone, without a value</label>
  <//>`;

export function Topics({ data, mayWrite }) {
  const [isWanted, filter] = useFilter("Filter topics");
  const [withInternal, setWithInternal] = useState(false);
  const rows = data.topics.filter((row) => (withInternal || !row.internal) && isWanted(row.topic));
  return html`
    <h1>Topics <small>${number(rows.length)}</small></h1>
    <div class="toolbar">
      ${filter}
      <label class="check"><input type="checkbox" onChange=${(event) => setWithInternal(event.target.checked)} /> Internal topics</label>
      <span class="spring" />
      ${mayWrite && html`<${Create} />`}
    </div>
    <${Card}><${Table} columns=${TOPICS} rows=${rows} id=${(row) => row.topic} empty="No topics." /><//>`;
}

function Configuration({ topic }) {
  const [isWanted, filter] = useFilter("Filter keys");
  const [{ configs, error }, setFound] = useState({});
  useEffect(() => {
    ask("configuration", { topic }).then(setFound, (failure) => setFound({ error: failure.message }));
  }, [topic]);
  if (error) return html`<p class="banner warn" role="alert">${error}</p>`;
  const rows = configs?.filter((row) => isWanted(row.key)) ?? [];
  return html`
    <div class="toolbar">${filter}</div>
    <${Card}><${Table} columns=${CONFIGS} rows=${rows} id=${(row) => row.key} empty=${configs ? "No keys." : "Loading…"} /><//>`;
}

const Partitions = ({ data }) => html`
  <${Plot} label="Records per second" history=${data.history} />
  <${Card}><${Table} columns=${PARTITIONS} rows=${data.rows} id=${(row) => row.partition} /><//>`;

const TABS = { records: ["Records", Records], partitions: ["Partitions", Partitions], configuration: ["Configuration", Configuration] };

export function Topic({ data, tab, mayWrite }) {
  const { topic } = data;
  const current = Object.hasOwn(TABS, tab) ? tab : "records";
  const groups = data.groups.slice(0, 3).map((name) => html`<a href=${link("groups", name)}>${name}</a> `);
  return html`
    <div class="toolbar">
      <h1><a href="#/topics">Topics</a> / <bdi>${topic}</bdi></h1>
      <span class="spring" />
      ${mayWrite && html`
        <${Produce} topic=${topic} />
        <${Write} title="Empty the topic" action="empty" request=${() => ({ topic })} isDangerous />`}
    </div>
    <dl class="tiles">
      <${Tile} label="Records" value=${number(data.records)} detail="counted by offsets" />
      <${Tile} label="Size" value=${size(data.size)} detail="of one copy" />
      <${Tile} label="Records per second" value=${rate(data.rate)} />
      <${Tile} label="Partitions" value=${number(data.partitions)} tone=${data.failing ? "bad" : ""}
        detail=${data.failing ? `${number(data.failing)} not in sync` : `${count(data.replicas, "replica")} each`} />
      <${Tile} label="Groups" value=${number(data.groups.length)} detail=${groups} />
    </dl>
    <nav class="tabs" aria-label="Topic">
      ${Object.entries(TABS).map(([name, [title]]) => html`
        <a href=${link("topics", topic, name)} aria-current=${name === current ? "page" : null}>${title}</a>`)}
    </nav>
    <${TABS[current][1]} topic=${topic} data=${data} />`;
}
