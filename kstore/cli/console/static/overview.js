// Is the cluster well, how fast does it run, and how much do its groups lag?

import { atLeast, count, duration, link, named, number, rate, size, text, time } from "./format.js";
import { html } from "./lib.js";
import { Plot } from "./plot.js";
import { addressOfRecord } from "./records/address.js";
import { Badge, Card, Meter, Table, Tile, minor, numeric } from "./widgets.js";

export const TOPIC = { title: "Topic", key: "topic", cell: (row) => html`<a href=${link("topics", row.topic)}>${row.topic}</a>` };
export const PARTITION = numeric("Partition", "partition", text);
export const partitionId = (row) => `${row.topic}-${row.partition}`;

export const REPLICAS = {
  title: "Replicas",
  key: "replicas",
  cell: (row) => row.replicas.map((id) => {
    if (row.copying.includes(id)) return html`<${Badge}>broker ${id} being added<//>`;
    if (!row.isr.includes(id)) return html`<${Badge} tone="bad">broker ${id} out of sync<//>`;
    return id === row.leader ? html`<${Badge} tone="accent">broker ${id} leads<//>` : html`<${Badge}>broker ${id}<//>`;
  }),
};

/** The words for the state of a broker, and their tone. */
export function brokerState({ alive, troubles }, isStale) {
  if (!alive) return ["down or hung", "bad"];
  if (isStale) return ["unknown", ""];
  if (!troubles.length) return ["up", "good"];
  return [`up, but: ${troubles.map((each) => each.title).join(", ")}`, troubles.some((each) => each.tone === "bad") ? "bad" : "warn"];
}

const BROKERS = [
  { title: "Broker", key: "broker", cell: (row) => html`<a href=${link("brokers", row.broker)}>Broker ${row.broker}</a>` },
  {
    title: "State",
    key: "alive",
    cell: (row) => html`
      <${Badge} tone=${row.state[1]}>${row.state[0]}<//>
      ${row.alive && row.controls && html`<${Badge} tone="accent">controller<//>`}`,
  },
  minor({ title: "Address", key: "address" }),
  minor({ title: "Rack", key: "rack" }),
  minor({ title: "Version", key: "version", cell: ({ version }) => html`<span title=${version}>${version?.replace(/\.post.*/, "+") ?? "–"}</span>` }),
  minor(numeric("Leads", "leads")),
  minor(numeric("Replicas", "replicas")),
  minor(numeric("Out of sync", "out_of_sync")),
  minor(numeric("Logs", "size", size)),
  {
    title: "Disk",
    key: "free",
    hint: "The fullest disk of the broker",
    cell: ({ disk, free }) => (disk ? html`<${Meter} value=${disk - free} max=${disk} label="${size(free)} free" />` : "–"),
  },
];

const CONTROLLERS = [
  { title: "Controller", key: "controller" },
  { title: "Role", key: "role", cell: (row) => html`<${Badge} tone=${row.role === "leader" ? "accent" : ""}>${row.role}<//>` },
  { title: "Address", key: "address" },
  numeric("Lag", "lag"),
  numeric("Silent, ms", "silent_ms"),
];

const FAILING = [
  TOPIC,
  { title: "State", key: "state", cell: (row) => html`<${Badge} tone=${row.state === "under-replicated" ? "warn" : "bad"}>${row.state}<//>` },
  { title: "Cause", key: "cause" },
  minor({ title: "Partitions", key: "summary" }),
];

const MOVES = [
  TOPIC,
  PARTITION,
  { title: "To", key: "adding", cell: (row) => (row.adding.length ? brokerNames(row.adding) : "–") },
  { title: "From", key: "removing", cell: (row) => (row.removing.length ? brokerNames(row.removing) : "–") },
  { title: "Copied", key: "copied", cell: (row) => html`<${Meter} value=${row.copied} max=${row.total} label="${size(row.copied)} of ${size(row.total)}" />` },
];

const brokerNames = (ids) => named("broker", ids);

/** The console serves the pages of the manual that its advice cites. */
const withLinks = (words) => words.split(/(docs\/[\w/-]+\.md)/).map((part, at) => (
  at % 2 ? html`<a href="${part}" target="_blank">${part}</a>` : part));

/** Text between backticks is a command. */
export const withCode = (words) => words.split("`").map((part, at) => (at % 2 ? html`<code>${part}</code>` : withLinks(part)));

/** A problem of a single record leads to that record. */
export function ProblemPlace({ topic, partition, first_offset, end_offset, place }) {
  const isRecord = first_offset != null && end_offset === first_offset + 1;
  const address = topic && (isRecord ? addressOfRecord({ topic }, { partition, offset: first_offset }) : link("topics", topic));
  return address ? html`<a href=${address}>${place}</a>` : place;
}

function Problem({ row }) {
  const place = ProblemPlace(row);
  const facts = [
    row.since != null && `since ${time(row.since).slice(0, -4)} UTC`,
    row.unreadable && "cannot be read",
    row.detail,
    row.left_out > 0 && `and ${number(row.left_out)} more`,
  ];
  return html`
    <p><${Badge} tone=${row.tone}>${row.title}<//> ${place}${row.brokers.length > 0 && `${row.place && " on "}${brokerNames(row.brokers)}`}
      ${" "}<small>${facts.filter(Boolean).join(" · ")}</small></p>`;
}

function Problems({ rows, unknown }) {
  const reasons = [...new Set(unknown.map((each) => each.reason))];
  const unknownFor = (reason) => brokerNames(unknown.filter((each) => each.reason === reason).map((each) => each.broker));
  return html`
    <${Card} title="Problems">
      <div class="problems">
        ${rows.map((row, at) => html`
          <${Problem} row=${row} />
          ${row.advice !== rows[at + 1]?.advice && html`<p class="advice">${withCode(row.advice)}</p>`}`)}
        ${reasons.map((reason) => html`
          <p><${Badge}>Unknown<//> Damage and disks of ${unknownFor(reason)} <small>${reason}</small></p>`)}
      </div>
    <//>`;
}

const sum = (rows, key) => rows.reduce((total, row) => total + row[key], 0);

function AllMoves({ moves }) {
  const [copied, total] = [sum(moves, "copied"), sum(moves, "total")];
  const label = `${count(moves.length, "partition")}: ${size(copied)} of ${size(total)} copied`;
  return html`<p class="all-moves"><${Meter} value=${copied} max=${total} label=${label} /></p>`;
}

const NAMED_TOPICS = 3;

function offlineTopics(groups) {
  const names = [...new Set(groups.filter((row) => row.state === "offline").map((row) => row.topic))];
  return names.slice(0, NAMED_TOPICS).join(", ") + (names.length > NAMED_TOPICS ? ` and ${names.length - NAMED_TOPICS} more` : "");
}

function stateDetail({ offline, under_replicated, moves, partition_groups }) {
  const parts = [
    offline && `${count(offline, "partition")} offline (${offlineTopics(partition_groups)})`,
    under_replicated && `${count(under_replicated, "partition")} out of sync`,
    moves.length && `${count(moves.length, "move")}, ${size(sum(moves, "total") - sum(moves, "copied"))} left`,
  ];
  return parts.filter(Boolean).join(", ") || "all partitions in sync";
}

function controllerDetail({ controller, quorum }) {
  return controller == null ? "no controller" : `${quorum ? "node" : "broker"} ${controller} is the controller`;
}

function lagDetail({ lag, group_count, has_all_groups }) {
  if (!group_count && !has_all_groups) return "the groups are unknown";
  return `in ${count(group_count, "group")}${lag == null ? ", partly unknown" : ""}`;
}

function backupAge({ age_ms }, isStale) {
  if (isStale) return "unknown";
  return age_ms == null ? "no point yet" : duration(age_ms / 1000);
}

/** The worst fault, and its tone. */
function verdict(data, down, isStale) {
  const worst = (tone) => data.problems.find((each) => each.tone === tone);
  const cutOff = data.brokers.find((row) => row.troubles.some((each) => each.title === "Cut off"));
  if (down === data.brokers.length) return ["Unreachable", "bad"];
  if (isStale) return ["Unknown", ""];
  if (cutOff) return [`Broker ${cutOff.broker} cut off`, "bad"];
  if (data.offline) return ["Partitions offline", "bad"];
  if (data.under_min_isr) return ["Writes refused", "bad"];
  if (data.controller == null) return ["No controller", "bad"];
  if (worst("bad")) return [worst("bad").unreadable ? "Records unreadable" : worst("bad").title, "bad"];
  if (down) return [`${count(down, "broker")} down or hung`, "warn"];
  if (data.under_replicated) return ["Out of sync", "warn"];
  if (worst("warn")) return [worst("warn").title, "warn"];
  return data.problems_unknown.length ? ["In sync, rest unknown", ""] : ["Healthy", "good"];
}

export function Overview({ data, isStale }) {
  const down = data.brokers.filter((each) => !each.alive).length;
  const [state, tone] = verdict(data, down, isStale);
  const isKnown = !isStale && down < data.brokers.length;
  const brokers = data.brokers.map((row) => ({ ...row, state: brokerState(row, isStale) }));
  return html`
    <h1>Overview <small>cluster ${data.cluster_id}</small></h1>
    <dl class="tiles">
      <${Tile} label="State" value=${state} tone=${tone} detail=${isKnown ? stateDetail(data) : "the state of the partitions is unknown"} />
      <${Tile} label="Brokers" value="${number(isStale && !down ? null : brokers.length - down)} of ${brokers.length}"
        detail=${isKnown && controllerDetail(data)} />
      <${Tile} label="Topics" value=${number(data.topic_count)}
        detail="${count(data.partition_count - data.internal_partition_count, "partition")}, without internal ones" />
      <${Tile} label="Records per second" value=${rate(data.records_per_s)} detail="without internal topics" />
      <${Tile} label="Lag" value=${atLeast(data.known_lag, data.lag != null)} detail=${lagDetail(data)} />
      ${data.backup && html`<${Tile} label="Age of the backup" value=${backupAge(data.backup, isStale)} detail=${data.backup.address} />`}
    </dl>
    <${Card} title="Brokers"><${Table} columns=${BROKERS} rows=${brokers} id=${(row) => row.broker} /><//>
    ${data.problems.length + data.problems_unknown.length > 0 && html`<${Problems} rows=${data.problems} unknown=${data.problems_unknown} />`}
    <div class="columns">
      <${Plot} label="Records per second" history=${data.rate_history} />
      <${Plot} label="Lag of all groups" history=${data.lag_history} tone="second" />
    </div>
    <div class=${data.partitions.length || data.moves.length ? "" : "columns"}>
      <${Card} title="Partitions offline or out of sync">
        <${Table} columns=${FAILING} rows=${data.partition_groups} id=${(row) => `${row.topic} ${row.state} ${row.cause}`}
          empty=${isKnown ? "All partitions have a leader and are in sync." : "Unknown."} />
      <//>
      <${Card} title="Moves in progress">
        ${data.moves.length > 0 && html`<${AllMoves} moves=${data.moves} />`}
        <${Table} columns=${MOVES} rows=${data.moves} id=${partitionId} empty="No partition is being moved." />
      <//>
    </div>
    ${data.quorum && html`
      <${Card} title="KRaft controllers">
        <${Table} columns=${CONTROLLERS} rows=${data.quorum} id=${(row) => row.controller} empty="No controller responds." />
      <//>`}`;
}
