// Reads from new to old. Brokers only read forward, so each step asks for a window of offsets before the last one.
//
// The partitions are merged by time. A match is `waiting` until all other partitions are read back to its time.

import { PAGE, Reading, newestFirst } from "./reading.js";

// The windows grow and shrink, so that a step takes between these times.
const QUICK_STEP_MS = 400;
const SLOW_STEP_MS = 1500;
const GROWTH = 3;

const timeOf = (range) => range.waiting.at(-1)?.timestamp ?? range.timestamp;
const isUnfinished = (range) => range.waiting.length > 0 || range.position > range.start;

export class Backward extends Reading {
  from = "beginning";
  moreTitle = "Older records";
  /** The number of offsets in all windows of a step. */
  #span = PAGE;
  /** The time of a step without work, so that a distant broker does not keep the windows small. */
  #latency = Infinity;

  newRange(start, end) {
    return { start, position: end, end, timestamp: Infinity, waiting: [] };
  }

  get done() {
    return this.sum(({ position, end, waiting }) => end - position - waiting.length);
  }

  async step(limit) {
    const taken = this.#takeNewest(limit);
    if (taken.length) this.records = [...this.records, ...taken].sort(newestFirst);
    else await this.#readWindows([...this.ranges.values()].filter((each) => isUnfinished(each) && !each.waiting.length));
  }

  #takeNewest(limit) {
    const taken = [];
    while (taken.length < limit) {
      const ranges = [...this.ranges.values()].filter(isUnfinished);
      const newest = Math.max(...ranges.map(timeOf));
      const [next] = ranges.filter((each) => each.waiting.length && timeOf(each) === newest)
        .sort((one, other) => newestFirst(one.waiting.at(-1), other.waiting.at(-1)));
      if (!next) break;
      taken.push(next.waiting.pop());
    }
    return taken;
  }

  async #readWindows(ranges) {
    const [length, began] = [Math.ceil(this.#span / ranges.length), performance.now()];
    const windows = ranges.map(({ partition, start, position }) => [partition, Math.max(start, position - length), position]);
    const found = (await this.ask("older", { windows })).windows;
    for (const { partition, position, timestamp, records } of found) {
      const range = this.ranges.get(partition);
      Object.assign(range, { position, timestamp: timestamp ?? range.timestamp, waiting: records });
    }
    this.#adaptSpan(performance.now() - began, found.length === windows.length, found.flatMap((each) => each.records).length);
  }

  #adaptSpan(elapsed, isComplete, matchCount) {
    this.#latency = Math.min(this.#latency, elapsed);
    const busy = elapsed - this.#latency;
    if (!isComplete || busy > SLOW_STEP_MS) this.#span = Math.ceil(this.#span / GROWTH);
    else if (busy < QUICK_STEP_MS && matchCount < PAGE / 2) this.#span = Math.min(this.total, this.#span * GROWTH);
  }
}

/** The record at one offset, or none. */
export class Single extends Backward {
  async locate() {
    if (!/^\d+$/.test(this.query.place)) throw new Error(`The offset must be a whole number, not "${this.query.place ?? ""}".`);
    await super.locate();
  }

  newRange(start, end) {
    const offset = Number(this.query.place);
    return super.newRange(offset, start <= offset && offset < end ? offset + 1 : offset);
  }
}
