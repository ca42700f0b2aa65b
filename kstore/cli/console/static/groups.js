// The list of the consumer groups, one group, and the open transactions that hold their members back.

import { useResponse } from "./api.js";
import { atLeast, count, duration, link, number, rate, text } from "./format.js";
import { html } from "./lib.js";
import { PARTITION, ProblemPlace, TOPIC, partitionId, withCode } from "./overview.js";
import { Plot } from "./plot.js";
import { Badge, Card, Field, Table, Tile, minor, numeric, useFilter } from "./widgets.js";
import { Write } from "./write.js";

// A lag that changes by less per second is steady.
const STEADY = 0.5;
const SHOWN_PARTITIONS = 12;
// The ages need the records themselves, so they are read less often than the other figures.
const AGES_REFRESH_MS = 10_000;
const NONE_KNOWN = "No group is known, but some may be missing.";

function State({ state, failing }) {
  if (failing.length) return html`<${Badge} tone="warn">${failing[0].title}<//>`;
  return html`<${Badge} tone=${{ Stable: "good", Empty: "" }[state] ?? "warn"}>${state || "Unknown"}<//>`;
}

const age = (milliseconds) => duration(milliseconds == null ? null : milliseconds / 1000);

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
  minor(numeric("Open for", "started_ms", (started) => duration(started && (Date.now() - started) / 1000))),
  minor(numeric("Readers wait at", "first_offset")),
  minor(numeric("Offsets held back", "held_back")),
];

const LAGS = [
  TOPIC,
  PARTITION,
  minor({ ...numeric("Committed", "committed"), cell: (row) => (row.committed == null && row.lag != null ? "no commit" : number(row.committed)) }),
  minor(numeric("End offset", "end_offset")),
  numeric("Age", "age_ms", age, "The age of the first record that the group has not finished"),
  numeric("Lag", "lag"),
  minor({ title: "Member", key: "member" }),
];

// A share group commits nothing. All records below its start offset are finished.
const SHARE_LAGS = LAGS.map((each) => (each.key === "committed" ? minor(numeric("Start offset", "committed")) : each));

const FAILING = {
  title: "Keeps failing",
  key: "failing_offset",
  cell: ({ failing }) => failing.map((each) => html`<${Badge} tone="warn"><${ProblemPlace} ...${each} place="offset ${each.first_offset}" /><//>`),
};

const FailingRecords = ({ rows }) => html`
  <div id="failing" class="banner warn">
    ${rows.map((row) => html`<p><b>${row.title}:</b> <${ProblemPlace} ...${row} />, ${row.reason}</p>`)}
    <p>${withCode(rows[0].advice)}</p>
  </div>`;

function partitionsText({ partitions }) {
  const hidden = partitions.length - SHOWN_PARTITIONS;
  return partitions.slice(0, SHOWN_PARTITIONS).join(", ") + (hidden > 0 ? ` and ${number(hidden)} more` : "");
}

const MEMBERS = [
  { title: "Member", key: "id" },
  minor({ title: "Client", key: "client" }),
  minor({ title: "Host", key: "host" }),
  { title: "Partitions", key: "partitions", cell: partitionsText },
];

const Transactions = ({ rows }) => html`
  <${Card} title="Open transactions that hold readers back">
    <${Table} columns=${TRANSACTIONS} rows=${rows} id=${partitionId} empty="No transaction holds back consumers with read_committed." />
  <//>`;

const Reset = ({ group, topics }) => html`
  <${Write} title="Reset offsets" action="reset" request=${(form) => ({ group, ...form })} isDangerous>
    <${Field} label="Topic"><select name="topic" required>${topics.map((name) => html`<option key=${name}>${name}</option>`)}</select><//>
    <${Field} label="Partitions"><input name="partitions" placeholder="all, or 0, 3" /><//>
    <${Field} label="To" wide><input name="to" required defaultValue="beginning" /><//>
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
  const { content, failure } = useResponse("ages", { group: data.group }, AGES_REFRESH_MS);
  const ages = new Map(((!failure && content?.ages) || []).map(([topic, partition, age_ms]) => [partitionId({ topic, partition }), age_ms]));
  const rows = data.rows.map((row) => {
    const failing = data.failing.filter((each) => partitionId(each) === partitionId(row));
    return { ...row, age_ms: row.lag ? ages.get(partitionId(row)) : null, failing, failing_offset: failing[0]?.first_offset };
  });
  const knownAges = rows.map((row) => row.age_ms).filter((each) => each != null);
  const columns = [...(data.type === "Share" ? SHARE_LAGS : LAGS), ...(data.failing.length ? [minor(FAILING)] : [])];
  return html`
    <div class="toolbar">
      <h1><a href="#/groups">Groups</a> / <bdi>${data.group}</bdi></h1>
      <span class="spring" />
      ${mayWrite && html`<${Reset} group=${data.group} topics=${topics} />`}
    </div>
    <dl class="tiles">
      <${Tile} label="Lag" value=${number(data.lag)} detail=${Trend(data)} />
      <${Tile} label="Age of the lag" value=${age(knownAges.length ? knownAges.reduce((one, other) => Math.max(one, other)) : null)}
        detail=${failure?.message ?? "of the oldest unfinished record"} />
      <${Tile} label="State" value=${data.state || "Unknown"} tone=${data.failing.length ? "warn" : ""} detail="coordinator: broker ${data.coordinator}" />
      <${Tile} label="Members" value=${number(data.members)} detail="${data.type.toLowerCase()} protocol" />
      <${Tile} label="Partitions" value=${number(data.rows.length)} detail="in ${count(topics.length, "topic")}, ${number(data.uncommitted)} without a commit" />
    </dl>
    ${data.failing.length > 0 && html`<${FailingRecords} rows=${data.failing} />`}
    ${data.transactions.length > 0 && html`<${Transactions} rows=${data.transactions} />`}
    <${Plot} key="plot" label="Lag" history=${data.history} tone="second" />
    <${Card} key="lags" title="Partitions"><${Table} columns=${columns} rows=${rows} id=${partitionId} empty="No commits and no assignments." /><//>
    <${Card} key="members" title="Members"><${Table} columns=${MEMBERS} rows=${data.member_rows} id=${(row) => row.id} empty=${data.members == null ? "The members are unknown." : "No members."} /><//>`;
}
