// Requests to the console's process.

import { useEffect, useState } from "./lib.js";

const REFRESH_MS = 2000;
const FIRST_REFRESH_MS = 200;

export const setToken = (token) => sessionStorage.setItem("token", token);

/** Returns the response's JSON. Throws an Error with its text and `status`. */
export async function ask(path, body, signal) {
  const token = sessionStorage.getItem("token");
  const headers = { "Content-Type": "application/json", ...(token && { Authorization: `Bearer ${token}` }) };
  const options = { headers, signal, ...(body && { method: "POST", body: JSON.stringify(body) }) };
  const response = await fetch(`api/${path}`, options).catch(() => {
    throw new Error("kstore console does not answer. Is it still running?");
  });
  const content = await response.json().catch(() => ({ error: `kstore console has failed (${response.status})` }));
  signal?.throwIfAborted();
  if (!response.ok || !content) throw Object.assign(new Error(content.error), { status: response.status });
  return content;
}

export function pause(milliseconds) {
  return new Promise((resolve) => setTimeout(resolve, milliseconds));
}

/** The content of a page, again and again. After a failure the last `data` stays. */
export function usePage(page, name) {
  const path = `pages/${page}?${new URLSearchParams({ name })}`;
  const [state, setState] = useState({});
  useEffect(() => {
    const control = new AbortController();
    (async () => {
      while (!control.signal.aborted) {
        let isLoading = false;
        try {
          const content = await ask(path, null, control.signal);
          isLoading = !content.time_s && !content.error;
          setState({ ...content, path });
        } catch (error) {
          if (control.signal.aborted) return;
          const failure = { error: error.message, needsToken: error.status === 401, path };
          setState((last) => ({ ...last, data: last.path === path ? last.data : null, ...failure }));
        }
        await pause(isLoading ? FIRST_REFRESH_MS : REFRESH_MS);
      }
    })();
    return () => control.abort();
  }, [path]);
  return state.path === path ? state : { ...state, data: null, missing: null };
}
