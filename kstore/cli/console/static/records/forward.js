// Reads from old to new: up to the present end, or for ever.

import { ask, pause } from "../api.js";
import { PAGE, Reading, newestFirst } from "./reading.js";

const KEPT_WHILE_FOLLOWING = 500;
const MAX_BEHIND = 2000;
const FOLLOW_PAUSE_MS = 250;
const NO_LEADER = "No leader sends the remaining records at the moment.";

export class Forward extends Reading {
  from = this.query.place ?? this.query.start;
  moreTitle = "Newer records";

  get done() {
    return this.sum(({ start, position, end }) => Math.max(0, Math.min(position, end) - start));
  }

  async advance(ranges, limit) {
    const found = await this.ask("records", { positions: ranges.map((each) => [each.partition, each.position]), limit });
    this.noteFirsts(found.firsts);
    const moved = found.positions.filter(([partition, position]) => this.ranges.get(partition).position !== position);
    for (const [partition, position] of moved) this.ranges.get(partition).position = position;
    return { ...found, hasMoved: moved.length > 0 };
  }

  async step(limit) {
    const open = [...this.ranges.values()].filter((range) => range.position < range.end);
    const { records, hasMoved } = await this.advance(open, Math.min(PAGE, limit));
    if (!hasMoved) throw new Error(NO_LEADER);
    this.records = [...this.records, ...records.filter((each) => each.offset < this.ranges.get(each.partition).end)];
  }
}

/** The places of all matches in the ranges of a reading, without their content. */
export async function allPlaces(reading, signal, onCount) {
  const { query, ranges, deleted } = reading;
  const places = [];
  let open = [...ranges.values()].map((range) => [range.partition, Math.max(range.start, reading.firstOf(range))]);
  open = open.filter(([partition, position]) => position < ranges.get(partition).end);
  while (open.length) {
    const { records, positions, firsts, undecoded } = await ask("records", { ...query, positions: open }, signal);
    reading.noteFirsts(firsts);
    if (firsts.length && reading.deleted > deleted) {
      reading.onChange();
      throw new Error("Some of these records have been deleted. Download again to get the others.");
    }
    if (undecoded && !reading.undecoded) {
      reading.undecoded = undecoded;
      reading.onChange();
      throw new Error("Some records cannot be decoded, so matches may be missing. Download again to get the others.");
    }
    places.push(...records.filter((each) => each.offset < ranges.get(each.partition).end).map(({ partition, offset }) => ({ partition, offset })));
    const reached = new Map([...open, ...positions]);
    if (open.every(([partition, position]) => reached.get(partition) === position)) throw new Error(NO_LEADER);
    open = [...reached].filter(([partition, position]) => position < ranges.get(partition).end);
    onCount(places.length);
  }
  return places;
}

export class Following extends Forward {
  from = "latest";
  keepsEnds = false;
  hasMore = true;
  moreTitle = null;
  skipped = 0;
  /** The number of records that have arrived. Only the last ones are kept. */
  count = 0;
  /** The partitions whose leader has not sent the last response. */
  silent = [];
  #arrived = [];
  #unread = 0;

  /** Only the offsets that were deleted before they were read. */
  get deleted() {
    return this.#unread;
  }

  noteFirsts(firsts) {
    for (const [partition, first] of firsts) this.#unread += Math.max(0, first - this.ranges.get(partition).position);
  }

  #addPartitions(count) {
    for (; this.query.partition == null && this.partitionCount < count; this.partitionCount++) {
      this.ranges.set(this.partitionCount, { partition: this.partitionCount, ...this.newRange(0, 0) });
    }
  }

  /** Jumps to the end of a topic that is faster than the page. A search leaves nothing out. */
  async step() {
    const { records, positions, partition_count, hasMoved } = await this.advance([...this.ranges.values()], PAGE);
    const answered = new Set(positions.map(([partition]) => partition));
    this.silent = [...this.ranges.keys()].filter((partition) => !answered.has(partition));
    this.#addPartitions(partition_count);
    this.count += records.length;
    this.#arrived = [...this.#arrived, ...records].slice(-KEPT_WHILE_FOLLOWING);
    this.records = this.#arrived.toSorted(newestFirst);
    const behind = positions.reduce((sum, [, position, end]) => sum + Math.max(0, end - position), 0);
    const jumps = behind > MAX_BEHIND && !this.hasConditions;
    if (jumps) {
      this.skipped += behind;
      for (const [partition, position, end] of positions) this.ranges.get(partition).position = Math.max(position, end);
    }
    this.onChange();
    if (jumps || !behind || !hasMoved) await pause(FOLLOW_PAUSE_MS);
  }
}
