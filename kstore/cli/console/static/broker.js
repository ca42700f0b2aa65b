// One broker with its configuration.

import { Configuration, Safety, useConfiguration } from "./configuration.js";
import { count, number, size } from "./format.js";
import { html } from "./lib.js";
import { brokerState } from "./overview.js";
import { Tile } from "./widgets.js";

export function Broker({ data, isStale }) {
  const configuration = useConfiguration({ broker: data.broker });
  const [state, tone] = brokerState(data, isStale);
  return html`
    <h1><a href="#/overview">Overview</a> / Broker ${data.broker}</h1>
    <dl class="tiles">
      <${Tile} label="State" value=${state} tone=${tone} detail=${data.address} />
      <${Tile} label="Leads" value=${number(data.leads)} detail="preferred for ${count(data.preferred, "partition")}" />
      <${Tile} label="Replicas" value=${number(data.replicas)} detail="${count(data.out_of_sync, "replica")} out of sync" />
      <${Tile} label="Logs" value=${size(data.size)} detail="${size(data.free)} free" />
    </dl>
    <${Safety} configuration=${configuration} />
    <${Configuration} configuration=${configuration} />`;
}
