// The records of a topic: the form, the progress, the reasons for missing records, and the list.

import { count, named, number, time } from "../format.js";
import { html, useLayoutEffect, useMemo, useState } from "../lib.js";
import { addressOf, queryOf } from "./address.js";
import { Latest, Single } from "./backward.js";
import { Download, jsonLines } from "./download.js";
import { Form } from "./form.js";
import { Following, Forward } from "./forward.js";
import { PAGE } from "./reading.js";
import { Record } from "./record.js";

const SHOWN_TRANSACTIONS = 3;

function newReading(query, onChange) {
  const Kind = query.follow ? Following : query.start === "latest" ? Latest : query.start === "record" ? Single : Forward;
  return new Kind(query, onChange);
}

function Progress({ reading, onContinue }) {
  const { query, records, done, total, isRunning } = reading;
  const found = count(records.length, reading.hasConditions ? "matching record" : "record");
  const skipped = reading.skipped > 0 && `, ${count(reading.skipped, "offset")} skipped to keep up`;
  const detail = query.follow ? skipped : `, ${number(done)} of ${count(total, "offset")} read`;
  const state = isRunning ? (query.follow ? "Following" : "Reading") : reading.hasMore ? "Paused" : "Complete";
  return html`
    <div class="toolbar">
      ${!query.follow && html`<progress value=${reading.hasMore ? done : 1} max=${reading.hasMore ? total || 1 : 1} aria-label="Offsets read" />`}
      <span id="progress">${state}: ${found}${detail}</span>
      ${reading.hasMore && html`<button onClick=${isRunning ? () => reading.stop() : onContinue}>${isRunning ? "Stop" : "Continue"}</button>`}
      <span class="spring" />
      ${records.length > 0 && html`
        <${Download} name="${query.topic}.jsonl" read=${() => jsonLines(query, records)}>Download ${count(records.length, "record")}<//>`}
    </div>`;
}

function Transaction({ transactional_id, producer_id, started_ms, partition, first_offset, held_back }) {
  const name = transactional_id ?? (producer_id != null && `of producer ${producer_id}`);
  const since = started_ms != null && ` It began at ${time(started_ms)} UTC.`;
  return html`The open transaction <bdi>${name}</bdi> hides ${count(held_back, "offset")} of partition ${partition}, from ${first_offset} on.${since}<br />`;
}

/** `openNow` has the present transactions of the topic, for a reading that follows. */
function Notices({ reading, openNow }) {
  const { query, error, unreachable, withoutArchive, undecoded } = reading;
  const transactions = query.follow && !query.uncommitted ? openNow.filter((each) => reading.ranges?.has(each.partition)) : reading.transactions;
  const more = transactions.length - SHOWN_TRANSACTIONS;
  return html`
    ${error && html`<p class="banner bad" role="alert">${error}</p>`}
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

function emptyText({ isRunning, hasMore, hasConditions, query }) {
  if (hasMore) return isRunning ? "Waiting for records…" : "No records so far.";
  if (hasConditions) return "No record matches.";
  return query.start === "record" ? `No record at offset ${query.place}. It may be deleted, compacted or not committed.` : "No records.";
}

export function Records({ topic, data, parameters }) {
  const [, redraw] = useState();
  const reading = useMemo(() => newReading(queryOf(topic, parameters), () => redraw({})), [parameters]);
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
    if (reading.ends) remember({ ends: reading.ends });
  }, [reading, reading.ends]);

  function readMore() {
    if (reading.isRunning) return;
    const wanted = reading.records.length + PAGE;
    if (!reading.query.follow) remember({ count: wanted });
    reading.run(wanted);
  }

  const rows = useMemo(
    () => reading.records.map((each) => html`<${Record} key="${each.partition}-${each.offset}" record=${each} query=${reading.query} />`),
    [reading.records],
  );
  return html`
    <${Form} topic=${topic} parameters=${parameters} partitionCount=${data.partitions} />
    <${Progress} reading=${reading} onContinue=${readMore} />
    <${Notices} reading=${reading} openNow=${data.transactions} />
    ${reading.newer > 0 && html`
      <p class="banner">
        The topic has ${count(reading.newer, "newer offset")}. <a href=${addressOf(topic, { ...parameters, ends: null, count: null })}>Show the latest records</a>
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
