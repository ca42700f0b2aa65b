// Reads from new to old. Brokers only read forward, so each step asks for a window of offsets before the last one.
//
// The partitions are merged by time. A match is `waiting` until all partitions are read back to its time.

import { BAD_REQUEST } from "../api.js";
import { PAGE, Reading, newestFirst } from "./reading.js";

// The windows grow and shrink, so that a step takes between these times.
const QUICK_STEP_MS = 400;
const SLOW_STEP_MS = 1500;
const GROWTH = 3;
// The `edge` of a partition has the times of so many records from its position on. The unread records count as older
// than the newest of them, so a few records that have arrived late hold nothing back.
const EDGE_RECORDS = 5;
// This bounds the memory if the times of a partition have no order.
const MAX_WAITING = 2 * PAGE;

function unreadTime({ start, position, edge, waiting }) {
  if (position <= start || waiting.length >= MAX_WAITING) return -Infinity;
  return edge.length < EDGE_RECORDS ? Infinity : Math.max(...edge);
}

const shouldRead = (range) => unreadTime(range) > (range.waiting[0]?.timestamp ?? -Infinity);

export class Backward extends Reading {
  from = "beginning";
  moreTitle = "Older records";
  /** The number of offsets in all windows of a step. */
  #span = PAGE;
  /** The time of a step without work, so that a distant broker does not keep the windows small. */
  #latency = Infinity;

  newRange(start, end) {
    return { start, position: end, end, edge: [], waiting: [] };
  }

  async locate() {
    await super.locate();
    this.#span = PAGE + EDGE_RECORDS * this.ranges.size;
  }

  get done() {
    // An offset counts only when its match is listed, so that a search does not look finished too early.
    return this.sum(({ position, end, waiting }) => end - Math.max(position, ...waiting.map((each) => each.offset + 1)));
  }

  get listsNoDeleted() {
    return this.hasMore && [...(this.ranges?.values() ?? [])].every((range) => range.position >= this.firstOf(range));
  }

  async step(limit) {
    const taken = this.#takeNewest(limit);
    if (taken.length) this.records = [...this.records, ...taken].sort(newestFirst);
    else await this.#readWindows([...this.ranges.values()].filter(shouldRead));
  }

  #takeNewest(limit) {
    const taken = [];
    while (taken.length < limit) {
      const ranges = [...this.ranges.values()];
      const [next] = ranges.filter((each) => each.waiting.length).sort((one, other) => newestFirst(one.waiting[0], other.waiting[0]));
      if (!next || ranges.some((each) => unreadTime(each) > next.waiting[0].timestamp)) break;
      taken.push(next.waiting.shift());
    }
    return taken;
  }

  async #readWindows(ranges) {
    const [length, began] = [Math.ceil(this.#span / ranges.length), performance.now()];
    const windows = ranges.map(({ partition, start, position }) => [partition, Math.max(start, position - length), position]);
    const { windows: found, discarded } = await this.ask("older", { windows });
    for (const { partition, position, timestamps, records } of found) {
      const range = this.ranges.get(partition);
      range.position = position;
      range.edge = [...timestamps, ...range.edge].slice(0, EDGE_RECORDS);
      range.waiting = [...range.waiting, ...records].sort(newestFirst);
    }
    const matchCount = found.flatMap((each) => each.records).length;
    this.#adaptSpan(performance.now() - began, found.length < windows.length || discarded > GROWTH * matchCount, matchCount);
  }

  #adaptSpan(elapsed, isTooWide, matchCount) {
    this.#latency = Math.min(this.#latency, elapsed);
    const busy = elapsed - this.#latency;
    if (isTooWide || busy > SLOW_STEP_MS) this.#span = Math.ceil(this.#span / GROWTH);
    else if (busy < QUICK_STEP_MS && matchCount < PAGE / 2) this.#span = Math.min(this.total, this.#span * GROWTH);
  }
}

/** The record at one offset, or none. */
export class Single extends Backward {
  keepsEnds = false;

  async locate() {
    if (!/^\d+$/.test(this.query.place)) {
      throw Object.assign(new Error(`The offset must be a whole number, not "${this.query.place ?? ""}".`), { status: BAD_REQUEST });
    }
    await super.locate();
  }

  newRange(start, end) {
    const offset = Number(this.query.place);
    return super.newRange(offset, start <= offset && offset < end ? offset + 1 : offset);
  }
}
