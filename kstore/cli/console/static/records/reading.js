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
  /** Partition -> its first offset in the latest figures of the page. */
  firstOffsets = new Map();
  #control = null;
  #missing = 0;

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

  /** The offsets of the chosen range that were deleted after the address was made, or after the reading began. */
  get deleted() {
    return this.#missing + this.sum((range) => Math.max(0, Math.min(this.firstOf(range), range.end) - range.start));
  }

  /** True if all deleted offsets lie beyond the listed records, as when retention passes behind the latest ones. */
  get listsNoDeleted() {
    return false;
  }

  firstOf({ partition, first = 0 }) {
    return Math.max(first, this.firstOffsets.get(partition) ?? 0);
  }

  /** `firsts` has the new first offset of each partition in which a step has met deleted records. */
  noteFirsts(firsts) {
    for (const [partition, first] of firsts) this.ranges.get(partition).first = first;
  }

  async locate() {
    const found = await this.ask("locate", { from: this.from });
    const { id, ranges, from_ms, until_ms, unreachable } = found;
    const isPinned = Boolean(this.query.ends);
    this.query = { ...this.query, id, from_ms, until_ms };
    this.ranges = new Map(ranges.map(([partition, start, end]) => [partition, { partition, ...this.newRange(start, end) }]));
    [this.unreachable, this.withoutArchive, this.transactions] = [unreachable, found.without_archive, found.transactions];
    [this.#missing, this.partitionCount] = [found.missing, found.partition_count];
    if (!this.keepsEnds || isPinned) return;
    const [starts, ends] = [[], []];
    for (const [partition, start, end] of ranges) [starts[partition], ends[partition]] = [start, end];
    this.pins = {
      ...(from_ms != null && { place: time(from_ms) }),
      ...(until_ms != null && { until: time(until_ms) }),
      ...(this.total && !unreachable.length && { id, starts: starts.join("."), ends: ends.join(".") }),
    };
  }
}
