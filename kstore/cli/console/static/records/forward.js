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
  const { query, ranges } = reading;
  const places = [];
  let open = [...ranges.values()].filter(({ start, end }) => start < end).map(({ partition, start }) => [partition, start]);
  while (open.length) {
    const { records, positions, undecoded } = await ask("records", { ...query, positions: open }, signal);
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
  #arrived = [];

  /** Jumps to the end of a topic that is faster than the page. A search leaves nothing out. */
  async step() {
    const { records, positions, hasMoved } = await this.advance([...this.ranges.values()], PAGE);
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
