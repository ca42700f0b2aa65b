// The records of a topic: the form, the progress, the reasons for missing records, and the list.

import { count, named, number, time } from "../format.js";
import { html, useEffect, useLayoutEffect, useMemo, useState } from "../lib.js";
import { addressOf, presentAddress, queryOf, showPresentRecords } from "./address.js";
import { Backward, Single } from "./backward.js";
import { Download, jsonLines } from "./download.js";
import { Form } from "./form.js";
import { Following, Forward, allPlaces } from "./forward.js";
import { PAGE } from "./reading.js";
import { Record } from "./record.js";

const SHOWN_TRANSACTIONS = 3;

function newReading(query, onChange) {
  const Kind = query.follow ? Following : query.start === "latest" ? Backward : query.start === "record" ? Single : Forward;
  return new Kind(query, onChange);
}

/** The name of a file and its button say whether it has all records. */
function Downloads({ reading, records }) {
  const { query, hasMore, isWhole } = reading;
  const lacksNone = !reading.undecoded && !reading.deleted;
  const isAll = !hasMore && isWhole && lacksNone;
  const name = (isComplete) => `${query.topic}${isComplete ? "" : "-part"}.jsonl`;
  const readAll = async (signal, onCount) => jsonLines(query, await allPlaces(reading, signal, onCount), signal);
  return html`
    <${Download} key="listed" name=${name(isAll)} read=${(signal) => jsonLines(query, records, signal)}>
      Download ${isAll ? count(records.length, "record") : `only the ${number(records.length)} listed`}
    <//>
    ${hasMore && isWhole && !query.follow && html`
      <${Download} key="all" name=${name(lacksNone)} read=${readAll}>Download all ${reading.hasConditions ? "matches" : "records"}<//>`}`;
}

function Progress({ reading, records, onContinue }) {
  const { query, done, total, isRunning } = reading;
  const found = count(records.length, reading.hasConditions ? "matching record" : "record");
  const skipped = reading.skipped > 0 && `, ${count(reading.skipped, "offset")} skipped to keep up`;
  const kept = reading.count > reading.records.length && `, the last of ${number(reading.count)}`;
  const detail = query.follow ? [kept, skipped] : `, ${number(done)} of ${count(total, "offset")} read`;
  const state = isRunning ? (query.follow ? "Following" : "Reading") : reading.hasMore ? "Paused" : reading.isWhole && !reading.deleted ? "Complete" : "Incomplete";
  const note = state === "Paused" && !query.follow && reading.hasConditions && ". More may match";
  return html`
    <div class="toolbar">
      ${!query.follow && html`<progress value=${reading.hasMore ? done : 1} max=${reading.hasMore ? total || 1 : 1} aria-label="Offsets read" />`}
      <span id="progress">${state}: ${found}${detail}${note}</span>
      ${reading.hasMore && html`<button onClick=${isRunning ? () => reading.stop() : onContinue}>${isRunning ? "Stop" : "Continue"}</button>`}
      <span class="spring" />
      ${records.length > 0 && html`<${Downloads} reading=${reading} records=${records} />`}
    </div>`;
}

function Transaction({ transactional_id, producer_id, started_ms, partition, first_offset, held_back }) {
  const name = transactional_id ?? (producer_id != null && `of producer ${producer_id}`);
  const since = started_ms != null && ` It began at ${time(started_ms)} UTC.`;
  return html`The open transaction <bdi>${name}</bdi> hides ${count(held_back, "offset")} of partition ${partition}, from ${first_offset} on.${since}<br />`;
}

const PresentLink = ({ children }) => html`
  <a href=${presentAddress()} onClick=${(event) => (event.preventDefault(), showPresentRecords())}>${children}</a>`;

/** `openNow` has the present transactions of the topic, for a reading that follows. */
function Notices({ reading, openNow, mayBeCompacted }) {
  const { query, error, withoutArchive, undecoded, deleted } = reading;
  const unreachable = [...reading.unreachable, ...(reading.silent ?? [])];
  const transactions = query.follow && !query.uncommitted ? openNow.filter((each) => reading.ranges?.has(each.partition)) : reading.transactions;
  const more = transactions.length - SHOWN_TRANSACTIONS;
  return html`
    ${error && html`<p class="banner bad" role="alert">${error}${query.id && !reading.isRunning && html`${" "}<${PresentLink}>Show the present records<//>`}</p>`}
    ${deleted > 0 && reading.listsNoDeleted && html`<p class="banner">The oldest ${count(deleted, "offset")} of this range no longer exist. The listed records are newer.</p>`}
    ${deleted > 0 && !reading.listsNoDeleted && html`<p class="banner warn">The records at ${count(deleted, "offset")} of this list are missing, because they have been deleted.</p>`}
    ${mayBeCompacted && html`<p class="banner">The topic is compacted, so records may have been removed since this address was made.</p>`}
    ${unreachable.length > 0 && html`<p class="banner warn">The records of ${named("partition", unreachable)} are missing, because ${unreachable.length > 1 ? "they have" : "it has"} no leader that responds.</p>`}
    ${withoutArchive.length > 0 && html`<p class="banner warn">The archived records of ${named("partition", withoutArchive)} are missing until the remote storage responds.</p>`}
    ${undecoded && html`<p class="banner warn">Matches may be missing, because some records are not decoded: ${undecoded}</p>`}
    ${query.uncommitted && html`<p class="banner">Records of open and of aborted transactions are included.</p>`}
    ${transactions.length > 0 && html`
      <p class="banner warn">
        ${transactions.slice(0, SHOWN_TRANSACTIONS).map(Transaction)}
        ${more > 0 && `Records are also hidden in ${count(more, "other partition")}. `}The switch “Uncommitted records” shows them.
      </p>`}`;
}

function emptyText({ isRunning, hasMore, hasConditions, query, error }) {
  if (error && !isRunning) return "No records.";
  if (hasMore) return isRunning ? "Waiting for records…" : "No records so far.";
  if (hasConditions) return "No record matches.";
  return query.start === "record" ? `No record at offset ${query.place}. It may be deleted, compacted or not committed.` : "No records.";
}

/** The number of readable offsets that the topic has gained since the ends of the reading. */
function countNewer({ keepsEnds, ranges, query }, { rows, transactions }) {
  if (!keepsEnds || !ranges) return 0;
  const held = new Map(query.uncommitted ? [] : transactions.map((each) => [each.partition, each.first_offset]));
  const newer = ({ partition, end_offset }) => (held.get(partition) ?? end_offset ?? 0) - (ranges.get(partition)?.end ?? Infinity);
  return rows.reduce((sum, row) => sum + Math.max(0, newer(row)), 0);
}

export function Records({ topic, data, parameters, configuration }) {
  const [, redraw] = useState();
  const [attempt, retry] = useState();
  const reading = useMemo(() => newReading(queryOf(topic, parameters), () => redraw({})), [parameters, attempt]);
  useEffect(() => {
    if (data.rows.some((row) => row.end_offset != null && reading.unreachable.includes(row.partition))) retry({});
  }, [data]);
  useLayoutEffect(() => {
    reading.run(Math.max(PAGE, parseInt(parameters.count) || 0));
    return () => reading.stop();
  }, [reading]);

  // The address may already be that of the next page, because its event comes later.
  const shown = useMemo(() => ({ hash: location.hash, parameters }), [reading]);
  function remember(changes) {
    if (location.hash !== shown.hash) return;
    shown.parameters = { ...shown.parameters, ...changes };
    history.replaceState(null, "", addressOf(topic, shown.parameters));
    shown.hash = location.hash;
  }
  useLayoutEffect(() => {
    if (reading.pins) remember(reading.pins);
  }, [reading, reading.pins]);

  function readMore() {
    if (reading.isRunning) return;
    const wanted = reading.records.length + PAGE;
    if (!reading.query.follow) remember({ count: wanted });
    reading.run(wanted);
  }

  const firstOffsets = new Map(data.rows.map((row) => [row.partition, row.first_offset ?? 0]));
  reading.firstOffsets = firstOffsets;
  const isCompacted = configuration.configs?.find((row) => row.key === "cleanup.policy")?.value?.includes("compact");
  const records = reading.records.filter((each) => !(each.offset < firstOffsets.get(each.partition)));
  const rows = useMemo(
    () => records.map((each) => html`<${Record} key="${each.partition}-${each.offset}" record=${each} query=${reading.query} />`),
    [reading.records, records.length],
  );
  const newer = countNewer(reading, data);
  return html`
    <${Form} topic=${topic} parameters=${parameters} partitionCount=${data.partitions} />
    <${Progress} reading=${reading} records=${records} onContinue=${readMore} />
    <${Notices} reading=${reading} openNow=${data.transactions} mayBeCompacted=${isCompacted && Boolean(parameters.ends)} />
    ${newer > 0 && html`
      <p class="banner">
        The topic has ${count(newer, "newer offset")}.${" "}
        <${PresentLink}>${reading.query.start === "latest" ? "Show the latest records" : "Read up to the present end"}<//>
      </p>`}
    <section class="card records" aria-label="Records">
      <div class="line heading">
        <span>Time, UTC</span><span class="right">Partition</span><span class="right">Offset</span><span class="key">Key</span><span class="value">Value</span>
      </div>
      ${rows}
      ${!rows.length && html`<p class="empty">${emptyText(reading)}</p>`}
      ${rows.length > 0 && reading.hasMore && reading.moreTitle && html`
        <div class="pager"><button aria-busy=${reading.isRunning} onClick=${readMore}>${reading.moreTitle}</button></div>`}
    </section>`;
}
