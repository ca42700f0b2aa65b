// Reads the records of a topic step by step. It holds the offsets, so that it can stop and go on.

import { BAD_REQUEST, ask, pause } from "../api.js";
import { time } from "../format.js";

export const PAGE = 100;
const RETRY_MS = 2000;

export const newestFirst = (one, other) => other.timestamp - one.timestamp || other.offset - one.offset;

/** A subclass has `from` for the first request, `step`, and the number of offsets that are `done`. */
export class Reading {
  records = [];
  unreachable = [];
  withoutArchive = [];
  transactions = [];
  undecoded = null;
  keepsEnds = true;
  isRunning = false;
  error = null;
  /** Partition -> its `start`, its `position`, and its `end` when the reading began. */
  ranges = null;
  /** The parameters with which the address shows the same records later. */
  pins = null;
  #control = null;

  constructor(query, onChange) {
    this.query = query;
    this.onChange = onChange;
    this.hasConditions = Boolean(query.search || query.key || query.field);
  }

  sum(amount) {
    return [...(this.ranges?.values() ?? [])].reduce((sum, range) => sum + amount(range), 0);
  }

  get total() {
    return this.sum(({ start, end }) => end - start);
  }

  get hasMore() {
    return !this.ranges || this.done < this.total;
  }

  newRange(start, end) {
    return { start, position: start, end };
  }

  async ask(path, fields) {
    const found = await ask(path, { ...this.query, ...fields }, this.#control.signal);
    this.undecoded ??= found.undecoded;
    return found;
  }

  stop() {
    this.#control?.abort();
    this.isRunning = false;
    this.onChange();
  }

  /** Reads until it has `wanted` records, or follows until `stop`. */
  async run(wanted) {
    const { signal } = (this.#control = new AbortController());
    [this.isRunning, this.error] = [true, null];
    this.onChange();
    while (!signal.aborted && this.hasMore && (this.query.follow || this.records.length < wanted)) {
      try {
        await (this.ranges ? this.step(wanted - this.records.length) : this.locate());
        this.error = null;
      } catch (error) {
        if (signal.aborted) return;
        this.error = error.message;
        if (error.status === BAD_REQUEST) break;
        this.onChange();
        await pause(RETRY_MS);
      }
      this.onChange();
    }
    if (!signal.aborted) this.stop();
  }

  /** False if the brokers have not offered all records of the chosen range. */
  get isWhole() {
    return !this.unreachable.length && !this.withoutArchive.length;
  }

  async locate() {
    const { ranges, from_ms, unreachable, without_archive, transactions } = await this.ask("locate", { from: this.from });
    this.ranges = new Map(ranges.map(([partition, start, end]) => [partition, { partition, ...this.newRange(start, end) }]));
    [this.unreachable, this.withoutArchive, this.transactions] = [unreachable, without_archive, transactions];
    const ends = [];
    for (const [partition, , end] of ranges) ends[partition] = end;
    if (this.keepsEnds) this.pins = { ends: this.total && !unreachable.length ? ends.join(".") : null, ...(from_ms != null && { place: time(from_ms) }) };
  }
}
