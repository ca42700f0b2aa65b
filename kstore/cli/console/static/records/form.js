// The form above the records: the place to begin, the conditions, and the forms of key and value.

import { html, useLayoutEffect, useState } from "../lib.js";
import { Field } from "../widgets.js";
import { addressOf, go, withDefaults } from "./address.js";

const STARTS = { latest: "Latest records", beginning: "Beginning", offset: "Offset", time: "Time", record: "One record" };
const FORMS = { auto: "Automatic", text: "Text", json: "JSON", hex: "Hex", int32: "32-bit integer", int64: "64-bit integer" };
const TIME = { type: "text", pattern: "(?!-?[0-9]+$).+" };
const PLACES = {
  offset: { label: "Offset", type: "number", placeholder: "0" },
  time: { label: "Time, UTC", placeholder: "-1h or 2024-05-01 12:00", ...TIME },
  record: { label: "Offset", type: "number", min: 0 },
};

const options = (titles) => Object.entries(titles).map(([value, title]) => html`<option value=${value}>${title}</option>`);

export function Form({ topic, parameters, partitionCount }) {
  const [values, setValues] = useState(withDefaults(parameters));
  useLayoutEffect(() => setValues(withDefaults(parameters)), [parameters]);

  const set = (changes) => setValues((last) => ({ ...last, ...changes }));
  const show = (form, follow) => go(addressOf(topic, { ...Object.fromEntries(new FormData(form)), follow }));
  const showAtOnce = ({ target }) => target.form.reportValidity() && show(target.form, parameters.follow);
  function bound(name) {
    const update = (event) => set({ [name]: event.target.value });
    return { name, value: values[name] ?? "", onInput: update, onChange: update };
  }

  const { label, ...place } = PLACES[values.start] ?? {};
  return html`
    <form class="query" onSubmit=${(event) => (event.preventDefault(), show(event.target, false))}>
      <div class="toolbar">
        <${Field} label="From">
          <select ...${bound("start")} onChange=${(event) => set({ start: event.target.value, place: "" })}>${options(STARTS)}</select>
        <//>
        ${label && html`<${Field} key=${values.start} label=${label}><input required ...${place} ...${bound("place")} /><//>`}
        ${values.start === "time" && html`<${Field} key="until" label="Until, UTC"><input placeholder="the end" ...${TIME} ...${bound("until")} /><//>`}
        <${Field} key="partition" label="Partition"><input type="number" min="0" max=${partitionCount - 1} placeholder="all" ...${bound("partition")} /><//>
        <${Field} key="search" label="Search in keys, values and headers" wide><input type="search" placeholder="text  ( / )" ...${bound("search")} /><//>
        <button class="primary">Show</button>
        <button type="button" onClick=${(event) => show(event.target.form, true)}>Follow</button>
      </div>
      <div class="toolbar">
        <${Field} label="Exact key"><input placeholder="any" ...${bound("key")} /><//>
        <${Field} label="Field of the value" wide><input placeholder="customer.name=Ann" ...${bound("field")} /><//>
        <${Field} label="Key as"><select ...${bound("key_format")} onChange=${showAtOnce}>${options(FORMS)}</select><//>
        <${Field} label="Value as"><select ...${bound("value_format")} onChange=${showAtOnce}>${options(FORMS)}</select><//>
        <label class="check">
          <input type="checkbox" name="uncommitted" value="true" checked=${values.uncommitted === "true"} onChange=${showAtOnce} /> Uncommitted records
        </label>
      </div>
    </form>`;
}
