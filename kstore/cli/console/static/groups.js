// The list of the consumer groups, one group, and the open transactions that hold their members back.

import { atLeast, count, duration, link, number, rate, text } from "./format.js";
import { html } from "./lib.js";
import { PARTITION, TOPIC, partitionId } from "./overview.js";
import { Plot } from "./plot.js";
import { Badge, Card, Field, Table, Tile, minor, numeric, useFilter } from "./widgets.js";
import { Write } from "./write.js";

// A lag that changes by less per second is steady.
const STEADY = 0.5;
const SHOWN_PARTITIONS = 12;
const NONE_KNOWN = "No group is known, but some may be missing.";

const State = ({ state }) => html`<${Badge} tone=${{ Stable: "good", Empty: "" }[state] ?? "warn"}>${state || "Unknown"}<//>`;

function Trend({ trend }) {
  if (trend == null) return "–";
  if (Math.abs(trend) < STEADY) return "steady";
  return html`<span class=${trend > 0 ? "rising" : "falling"}>${trend > 0 ? "▲ rising" : "▼ falling"} ${rate(Math.abs(trend))}/s</span>`;
}

const GROUPS = [
  { title: "Group", key: "group", cell: (row) => html`<a href=${link("groups", row.group)}>${row.group}</a>` },
  { title: "State", key: "state", cell: State },
  minor({ title: "Protocol", key: "type" }),
  minor(numeric("Members", "members")),
  numeric("Lag", "lag"),
  minor({ title: "Trend", key: "trend", hint: "In the last minute", right: true, cell: Trend }),
  minor(numeric("No commit", "uncommitted", number, "Partitions without a commit. All their records count as lag")),
];

const TRANSACTIONS = [
  TOPIC,
  PARTITION,
  { title: "Transactional id", key: "transactional_id", cell: (row) => row.transactional_id ?? `unknown, producer ${text(row.producer_id)}` },
  numeric("Open for", "started_ms", (started) => duration(started && (Date.now() - started) / 1000)),
  numeric("Readers wait at", "first_offset"),
  numeric("Offsets held back", "held_back"),
];

const LAGS = [
  TOPIC,
  PARTITION,
  { ...numeric("Committed", "committed"), cell: (row) => (row.committed == null && row.lag != null ? "no commit" : number(row.committed)) },
  minor(numeric("End offset", "end_offset")),
  numeric("Lag", "lag"),
  minor({ title: "Member", key: "member" }),
];

// A share group commits nothing. All records below its start offset are finished.
const SHARE_LAGS = LAGS.map((each) => (each.key === "committed" ? numeric("Start offset", "committed") : each));

function partitionsText({ partitions }) {
  const hidden = partitions.length - SHOWN_PARTITIONS;
  return partitions.slice(0, SHOWN_PARTITIONS).join(", ") + (hidden > 0 ? ` and ${number(hidden)} more` : "");
}

const MEMBERS = [
  { title: "Member", key: "id" },
  { title: "Client", key: "client" },
  { title: "Host", key: "host" },
  { title: "Partitions", key: "partitions", cell: partitionsText },
];

const Transactions = ({ rows }) => html`
  <${Card} title="Open transactions that hold readers back">
    <${Table} columns=${TRANSACTIONS} rows=${rows} id=${partitionId} empty="No transaction holds back consumers with read_committed." />
  <//>`;

const Reset = ({ group, topics }) => html`
  <${Write} title="Reset offsets" action="reset" request=${(form) => ({ group, ...form })} isDangerous>
    <${Field} label="Topic"><select name="topic" required>${topics.map((name) => html`<option key=${name}>${name}</option>`)}</select><//>
    <${Field} label="To"><input name="to" required defaultValue="beginning" /><//>
    <p class="wide hint">beginning, end, an offset, -10 for the last ten records, -1h, or a time such as 2024-05-01 12:00 (UTC)</p>
  <//>`;

export function TopicGroups({ data }) {
  const columns = GROUPS.filter(({ key }) => key !== "trend").map((each) => (each.key === "lag" ? { ...each, title: "Lag in this topic" } : each));
  return html`<${Card}><${Table} columns=${columns} rows=${data.groups} id=${(row) => row.group} empty=${data.has_all_groups ? "No group reads this topic." : NONE_KNOWN} /><//>`;
}

export function Groups({ data }) {
  const [isWanted, filter] = useFilter("Filter groups");
  const rows = data.groups.filter((row) => isWanted(row.group));
  return html`
    <h1>Groups <small>${atLeast(rows.length, data.has_all_groups)}</small></h1>
    <div class="toolbar">${filter}</div>
    <${Card}><${Table} columns=${GROUPS} rows=${rows} id=${(row) => row.group} empty=${data.has_all_groups ? "No groups." : NONE_KNOWN} /><//>
    <${Transactions} rows=${data.transactions} />`;
}

export function Group({ data, mayWrite }) {
  const topics = [...new Set(data.rows.map((row) => row.topic))];
  return html`
    <div class="toolbar">
      <h1><a href="#/groups">Groups</a> / <bdi>${data.group}</bdi></h1>
      <span class="spring" />
      ${mayWrite && html`<${Reset} group=${data.group} topics=${topics} />`}
    </div>
    <dl class="tiles">
      <${Tile} label="Lag" value=${number(data.lag)} detail=${Trend(data)} />
      <${Tile} label="State" value=${data.state || "Unknown"} detail="coordinator: broker ${data.coordinator}" />
      <${Tile} label="Members" value=${number(data.members)} detail="${data.type.toLowerCase()} protocol" />
      <${Tile} label="Partitions" value=${number(data.rows.length)} detail="in ${count(topics.length, "topic")}, ${number(data.uncommitted)} without a commit" />
    </dl>
    ${data.transactions.length > 0 && html`<${Transactions} rows=${data.transactions} />`}
    <${Plot} key="plot" label="Lag" history=${data.history} tone="second" />
    <${Card} key="lags" title="Partitions"><${Table} columns=${data.type === "Share" ? SHARE_LAGS : LAGS} rows=${data.rows} id=${partitionId} empty="No commits and no assignments." /><//>
    <${Card} key="members" title="Members"><${Table} columns=${MEMBERS} rows=${data.member_rows} id=${(row) => row.id} empty=${data.members == null ? "The members are unknown." : "No members."} /><//>`;
}
