// The dialog of a change: its form, the question of the server, and the result.

import { ask } from "./api.js";
import { html, useLayoutEffect, useRef, useState } from "./lib.js";

/** `request` turns the form's values into the fields of `action`. Without children, the question comes at once. */
export function Write({ title, action, request, isDangerous, children }) {
  const dialog = useRef();
  const [step, setStep] = useState({});
  const [isBusy, setBusy] = useState(false);
  useLayoutEffect(() => dialog.current.querySelector("[data-first]")?.focus(), [step.question, step.result]);

  async function send(body) {
    setBusy(true);
    try {
      setStep({ ...(await ask("write", body)), body });
    } catch (error) {
      setStep({ error: error.message });
    }
    setBusy(false);
  }

  function plan() {
    send({ action, ...request(Object.fromEntries(new FormData(dialog.current.querySelector("form")))) });
  }

  function open() {
    setStep({});
    dialog.current.showModal();
    if (!children) plan();
  }

  function submit(event) {
    event.preventDefault();
    if (isBusy) return;
    if (step.question) send({ ...step.body, confirmed: true });
    else plan();
  }

  const close = () => dialog.current.close();
  const isAsking = Boolean(step.question);
  return html`
    <button onClick=${open}>${title}…</button>
    <dialog ref=${dialog} aria-label=${title}>
      <form onSubmit=${submit} noValidate=${isAsking}>
        <h2>${title}</h2>
        <div class="fields" hidden=${isAsking || Boolean(step.result)}>${children}</div>
        <p role="status">${step.question ?? step.result}</p>
        ${step.error && html`<p class="banner bad" role="alert">${step.error}</p>`}
        <div class="buttons">
          <button type="button" data-first=${isAsking || step.result ? "" : null} onClick=${close}>${step.result ? "Close" : "Cancel"}</button>
          ${!step.result && html`
            <button class=${isAsking && isDangerous ? "danger" : "primary"} aria-busy=${isBusy}>${isAsking ? "Confirm" : "Continue"}</button>`}
        </div>
      </form>
    </dialog>`;
}

export const numberOrNull = (value) => (value === "" ? null : Number(value));
