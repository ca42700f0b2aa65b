// The address has all that the records of a topic depend on, so that Back, a reload and a link show them again.

import { link } from "../format.js";

const DEFAULTS = { start: "latest", key_format: "auto", value_format: "auto" };

export function addressOf(topic, parameters) {
  const search = String(new URLSearchParams(Object.entries(parameters).filter(([name, value]) => value && value !== DEFAULTS[name])));
  return link("topics", topic, "records") + (search && `?${search}`);
}

export function addressOfRecord({ topic, id, key_format, value_format, uncommitted }, { partition, offset }) {
  return addressOf(topic, { partition: String(partition), start: "record", place: String(offset), key_format, value_format, uncommitted, id });
}

/** The same address reads the records again. */
export function go(address) {
  if (address === location.hash) dispatchEvent(new HashChangeEvent("hashchange"));
  else location.hash = address;
}

/** The address without the topic's id and the offsets that tie it to the records of an earlier time. */
export function presentAddress() {
  const [path, search = ""] = location.hash.split(/\?(.*)/s);
  const kept = String(new URLSearchParams([...new URLSearchParams(search)].filter(([name]) => !["id", "starts", "ends"].includes(name))));
  return path + (kept && `?${kept}`);
}

export const showPresentRecords = () => go(presentAddress());

export const withDefaults = (parameters) => ({ ...DEFAULTS, ...parameters });

/** The fields of the requests. The server names a wrong one. */
export function queryOf(topic, parameters) {
  const { partition, follow, uncommitted } = parameters;
  const isOn = (value) => value === "true";
  const number = /^\d+$/.test(partition) ? Number(partition) : partition || null;
  return { ...withDefaults(parameters), topic, partition: number, follow: isOn(follow), uncommitted: isOn(uncommitted) };
}
