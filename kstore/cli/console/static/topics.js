// The list of the topics, and one topic with its records, partitions, groups and configuration.

import { Configuration, Safety, useConfiguration } from "./configuration.js";
import { atLeast, count, duration, link, number, rate, size } from "./format.js";
import { TopicGroups } from "./groups.js";
import { html, useState } from "./lib.js";
import { PARTITION, REPLICAS, TOPIC } from "./overview.js";
import { Plot } from "./plot.js";
import { showPresentRecords } from "./records/address.js";
import { Records } from "./records/page.js";
import { Badge, Card, Field, Table, Tile, minor, numeric, useFilter } from "./widgets.js";
import { Write, numberOrNull } from "./write.js";

function faults({ offline, failing }) {
  const behind = failing - offline;
  return [offline && `${count(offline, "partition")} offline`, behind && `${count(behind, "partition")} not in sync`].filter(Boolean).join(", ");
}

const isTiered = (row) => "archived" in row;

const ARCHIVED = minor(numeric("Archived", "archived", size, "In remote storage"));

const TOPICS = [
  TOPIC,
  minor(numeric("Partitions", "partitions")),
  minor(numeric("Replicas", "replicas")),
  numeric("Records", "records", number, "Offsets from the first to the end. Transaction markers and compacted records count too"),
  minor(numeric("Size", "size", size, "One copy")),
  ARCHIVED,
  minor(numeric("Records/s", "rate", rate)),
  {
    title: "State",
    key: "failing",
    cell: (row) => html`<${Badge} tone=${row.offline ? "bad" : row.failing ? "warn" : "good"}>${faults(row) || "in sync"}<//>`,
  },
];

const PARTITIONS = [
  PARTITION,
  { title: "Leader", key: "leader", cell: (row) => (row.leader < 0 ? html`<${Badge} tone="bad">offline<//>` : `broker ${row.leader}`) },
  REPLICAS,
  minor(numeric("First offset", "first_offset")),
  numeric("End offset", "end_offset"),
  minor(numeric("Size", "size", size)),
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
  <${Write} title="Produce a record" action="produce" onChange=${showPresentRecords} request=${(form) => produceRequest(topic, form)}>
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
  const columns = TOPICS.filter((column) => column !== ARCHIVED || data.topics.some(isTiered));
  return html`
    <h1>Topics <small>${number(rows.length)}</small></h1>
    <div class="toolbar">
      ${filter}
      <label class="check"><input type="checkbox" onChange=${(event) => setWithInternal(event.target.checked)} /> Internal topics</label>
      <span class="spring" />
      ${mayWrite && html`<${Create} />`}
    </div>
    <${Card}><${Table} columns=${columns} rows=${rows} id=${(row) => row.topic} empty="No topics." /><//>`;
}

const Partitions = ({ data }) => html`
  <${Plot} label="Records per second" history=${data.history} />
  <${Card}><${Table} columns=${PARTITIONS} rows=${data.rows} id=${(row) => row.partition} /><//>`;

const TABS = {
  records: ["Records", Records],
  partitions: ["Partitions", Partitions],
  groups: ["Groups", TopicGroups],
  configuration: ["Configuration", Configuration],
};

export function Topic({ data, tab, parameters, mayWrite }) {
  const { topic } = data;
  const configuration = useConfiguration({ topic });
  const current = Object.hasOwn(TABS, tab) ? tab : "records";
  const groups = data.groups.length > 0 && html`<a href=${link("topics", topic, "groups")}>with their lag</a>`;
  return html`
    <div class="toolbar">
      <h1><a href="#/topics">Topics</a> / <bdi>${topic}</bdi></h1>
      <span class="spring" />
      ${mayWrite && !data.internal && html`
        <${Produce} topic=${topic} />
        <${Write} title="Empty the topic" action="empty" onChange=${showPresentRecords} request=${() => ({ topic })} isDangerous />`}
    </div>
    <dl class="tiles">
      <${Tile} label="Records" value=${number(data.records)} detail="counted by offsets" />
      <${Tile} label="Size" value=${size(data.size)} detail=${isTiered(data) ? "of one local copy" : "of one copy"} />
      ${isTiered(data) && html`<${Tile} label="Archived" value=${size(data.archived)} detail="${size(data.waiting)} to upload" />`}
      ${isTiered(data) && html`<${Tile} label="Not archived" value=${size(data.unarchived)}
        detail=${data.unarchived ? `up to ${duration(data.unarchived_age_ms / 1000)} old` : ""} />`}
      <${Tile} label="Records per second" value=${rate(data.rate)} />
      <${Tile} label="Partitions" value=${number(data.partitions)} tone=${data.failing ? "bad" : ""}
        detail=${faults(data) || `${count(data.replicas, "replica")} each`} />
      <${Tile} label="Groups" value=${atLeast(data.groups.length, data.has_all_groups)} detail=${groups} />
    </dl>
    <${Safety} configuration=${configuration} />
    <nav class="tabs" aria-label="Topic">
      ${Object.entries(TABS).map(([name, [title]]) => html`
        <a href=${link("topics", topic, name)} aria-current=${name === current ? "page" : null}>${title}</a>`)}
    </nav>
    <${TABS[current][1]} topic=${topic} data=${data} parameters=${parameters} configuration=${configuration} />`;
}
