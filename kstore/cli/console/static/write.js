// The dialog of a change: its form, the question of the server, and the result.
//
// The form stays in its place, and the question appears where Continue was. So a double click never reaches Confirm.

import { ask } from "./api.js";
import { html, useLayoutEffect, useRef, useState } from "./lib.js";

const UNKNOWN_OUTCOME = "The change may still happen, so check before you repeat it.";

/** `request` turns the form's values into the fields of `action`. Without children, the question comes at once. */
export function Write({ title, action, request, isDangerous, onChange, children }) {
  const dialog = useRef();
  const control = useRef();
  const [step, setStep] = useState({});
  // The request that waits for its response.
  const [sent, setSent] = useState(null);
  const isChanging = Boolean(sent?.confirmed);
  useLayoutEffect(() => dialog.current.querySelector(step.question || step.result ? "[data-first]" : ":is(input, select)")?.focus(), [step.question, step.result]);

  async function send(body) {
    const { signal } = (control.current = new AbortController());
    setSent(body);
    try {
      setStep(await ask("write", body, signal));
    } catch (error) {
      if (signal.aborted) return;
      const isUnknown = body.confirmed && !error.status;
      setStep(isUnknown ? { result: `${error.message} ${UNKNOWN_OUTCOME}`, is_unconfirmed: true } : { error: error.message });
    }
    setSent(null);
    if (body.confirmed) onChange?.();
  }

  const form = () => dialog.current.querySelector("form");
  const plan = () => send({ action, ...request(Object.fromEntries(new FormData(form()))) });

  function open() {
    dialog.current.showModal();
    if (!children) plan();
  }

  /** A browser closes the dialog at a second Escape, but a change that was sent cannot be cancelled. */
  function onClose() {
    if (dialog.current.open) return;
    if (isChanging) return dialog.current.showModal();
    forget();
  }

  /** The form keeps what was typed until its change is made. */
  function forget() {
    if (step.result) form().reset();
    control.current?.abort();
    setSent(null);
    setStep({});
  }

  function close() {
    forget();
    dialog.current.close();
  }

  function submit(event) {
    event.preventDefault();
    if (sent) return;
    if (step.question) send({ confirmed: step.plan });
    else plan();
  }

  const isAsking = Boolean(step.question);
  const words = step.question ?? step.result;
  return html`
    <button onClick=${open}>${title}…</button>
    <dialog ref=${dialog} aria-label=${title} onClose=${onClose} onCancel=${(event) => isChanging && event.preventDefault()}>
      <form onSubmit=${submit}>
        <h2>${title}</h2>
        <fieldset class="fields" disabled=${isAsking} hidden=${Boolean(step.result)}>${children}</fieldset>
        <p role="status" class="${words ? "words" : ""} ${step.is_unconfirmed ? "banner warn" : ""}">${words}</p>
        ${step.details?.length > 0 && html`<ul class="details">${step.details.map((line) => html`<li>${line}</li>`)}</ul>`}
        <div class="buttons">
          <button type="button" data-first=${words ? "" : null} disabled=${isChanging} onClick=${close}>${step.result ? "Close" : "Cancel"}</button>
          ${isAsking && children && html`<button type="button" disabled=${isChanging} onClick=${forget}>Back</button>`}
          ${!step.result && html`
            <button class=${isAsking && isDangerous ? "danger" : "primary"} aria-busy=${Boolean(sent)}
              onClick=${(event) => isAsking && event.detail > 1 && event.preventDefault()}>${isAsking ? "Confirm" : "Continue"}</button>`}
        </div>
        ${step.error && html`<p class="banner bad" role="alert">${step.error}</p>`}
      </form>
    </dialog>`;
}

export const numberOrNull = (value) => (value === "" ? null : Number(value));
