// One broker with its configuration.

import { Configuration } from "./configuration.js";
import { count, number, size } from "./format.js";
import { html } from "./lib.js";
import { Tile } from "./widgets.js";

export const Broker = ({ data }) => html`
  <h1><a href="#/overview">Overview</a> / Broker ${data.broker}</h1>
  <dl class="tiles">
    <${Tile} label="State" value=${data.alive ? "up" : "down or hung"} tone=${data.alive ? "good" : "bad"} detail=${data.address} />
    <${Tile} label="Leads" value=${number(data.leads)} detail="preferred for ${count(data.preferred, "partition")}" />
    <${Tile} label="Replicas" value=${number(data.replicas)} detail="${count(data.out_of_sync, "replica")} out of sync" />
    <${Tile} label="Logs" value=${size(data.size)} detail="${size(data.free)} free" />
  </dl>
  <${Configuration} key=${String(data.alive)} broker=${data.broker} />`;
