// Reads the records of a topic step by step. It holds the offsets, so that it can stop and go on.

import { ask, pause } from "./api.js";

const PAGE = 100;
const KEPT_WHILE_FOLLOWING = 500;
const MAX_BEHIND = 2000;
const FOLLOW_PAUSE_MS = 250;
const RETRY_MS = 1000;

export class Reading {
  records = [];
  unreachable = [];
  skipped = 0;
  isRunning = false;
  error = null;
  /** Partition -> its `start`, its `position`, and its `end` when the reading began. */
  #ranges = null;
  #control = null;

  /** `query` has topic, partition, from, search and follow. */
  constructor(query, onChange) {
    this.query = query;
    this.onChange = onChange;
  }

  #sum(amount) {
    return [...(this.#ranges?.values() ?? [])].reduce((sum, range) => sum + amount(range), 0);
  }

  get done() {
    return this.#sum(({ start, position, end }) => Math.max(0, Math.min(position, end) - start));
  }

  get total() {
    return this.#sum(({ start, end }) => end - start);
  }

  get hasMore() {
    return this.query.follow || !this.#ranges || this.done < this.total;
  }

  stop() {
    this.#control?.abort();
    this.isRunning = false;
    this.onChange();
  }

  /** Reads the next page, or follows until `stop`. */
  async run() {
    const { signal } = (this.#control = new AbortController());
    const isLatest = this.query.from === "latest" && !this.#ranges;
    const wanted = this.query.follow ? Infinity : this.records.length + (isLatest ? 10 * PAGE : PAGE);
    [this.isRunning, this.error] = [true, null];
    this.onChange();
    while (!signal.aborted && this.hasMore && this.records.length < wanted) {
      try {
        await (this.#ranges ? this.#step(Math.min(PAGE, wanted - this.records.length), signal) : this.#locate(signal));
        this.error = null;
      } catch (error) {
        if (signal.aborted) return;
        this.error = error.message;
        if (!this.query.follow || !this.#ranges) break;
        this.onChange();
        await pause(RETRY_MS);
      }
      this.onChange();
    }
    if (!signal.aborted) this.stop();
  }

  async #locate(signal) {
    const { ranges, unreachable } = await ask("locate", this.query, signal);
    this.#ranges = new Map(ranges.map(([partition, start, end]) => [partition, { start, position: start, end }]));
    this.unreachable = unreachable;
  }

  async #step(limit, signal) {
    const { follow } = this.query;
    const open = [...this.#ranges].filter(([, range]) => follow || range.position < range.end);
    const positions = open.map(([partition, range]) => [partition, range.position]);
    const found = await ask("records", { ...this.query, positions, limit }, signal);
    const moved = found.positions.filter(([partition, position]) => this.#ranges.get(partition).position !== position);
    for (const [partition, position] of moved) this.#ranges.get(partition).position = position;
    const records = found.records.filter((each) => follow || each.offset < this.#ranges.get(each.partition).end);
    this.records = [...this.records, ...records].slice(follow ? -KEPT_WHILE_FOLLOWING : 0);
    if (!follow && !moved.length) throw new Error("No leader sends the remaining records at the moment.");
    if (follow) await this.#keepUp(found.positions, moved.length > 0);
  }

  /** Jumps to the end of a topic that is faster than the page. A search leaves nothing out. */
  async #keepUp(positions, hasMoved) {
    const behind = positions.reduce((sum, [, position, end]) => sum + Math.max(0, end - position), 0);
    const jumps = behind > MAX_BEHIND && !this.query.search;
    if (jumps) {
      this.skipped += behind;
      for (const [partition, position, end] of positions) this.#ranges.get(partition).position = Math.max(position, end);
    }
    this.onChange();
    if (jumps || !behind || !hasMoved) await pause(FOLLOW_PAUSE_MS);
  }
}
