// Requests to the console's process.

import { useEffect, useState } from "./lib.js";

const REFRESH_MS = 2000;
const FIRST_REFRESH_MS = 200;
// The figures of a page come from the console's memory. All other requests wait for the brokers.
const PAGE_TIMEOUT_MS = 4000;
const BROKER_TIMEOUT_MS = 60_000;
export const BAD_REQUEST = 400;
const UNAUTHORIZED = 401;

// The browser forgets the token with its last tab. A tab whose token is refused tries those of the other tabs.
export const getToken = () => sessionStorage.getItem("token");
export const setToken = (token) => sessionStorage.setItem("token", token);
const tabs = new BroadcastChannel("token");
const offered = new Set();
tabs.onmessage = ({ data: token }) => (token ? offered.add(token) : getToken() && tabs.postMessage(getToken()));

async function withToken(send) {
  const own = getToken();
  const response = await send(own);
  if (response.status !== UNAUTHORIZED) return response;
  tabs.postMessage(null);
  await pause(FIRST_REFRESH_MS);
  for (const token of [...offered].filter((each) => each !== own)) {
    const other = await send(token);
    if (other.status !== UNAUTHORIZED) return setToken(token), other;
  }
  return response;
}

/** Returns the response's JSON. Throws an Error with its text, and with its `status` if the console has responded. */
export async function ask(path, body, signal) {
  const timeout = AbortSignal.timeout(body ? BROKER_TIMEOUT_MS : PAGE_TIMEOUT_MS);
  const options = { signal: signal ? AbortSignal.any([signal, timeout]) : timeout, ...(body && { method: "POST", body: JSON.stringify(body) }) };
  const headers = (token) => ({ "Content-Type": "application/json", ...(token && { Authorization: `Bearer ${token}` }) });
  const response = await withToken((token) => fetch(`api/${path}`, { ...options, headers: headers(token) })).catch(() => {
    throw new Error("kstore console does not answer. Is it still running?");
  });
  const content = await response.json().catch(() => null);
  signal?.throwIfAborted();
  if (!content) throw new Error(`kstore console has failed (${response.status}).`);
  if (!response.ok) throw Object.assign(new Error(content.error), { status: response.status });
  return content;
}

export function pause(milliseconds) {
  return new Promise((resolve) => setTimeout(resolve, milliseconds));
}

/** The response to a request, again and again. After a `failure` the last `content` stays, even of an earlier request. */
export function useResponse(path, body, refreshMs = REFRESH_MS) {
  const request = JSON.stringify([path, body]);
  const [state, setState] = useState({});
  useEffect(() => {
    const control = new AbortController();
    (async () => {
      while (!control.signal.aborted) {
        let pauseMs = REFRESH_MS;
        try {
          const content = await ask(path, body, control.signal);
          const isLoading = !body && !content.time_s && !content.error;
          pauseMs = isLoading ? FIRST_REFRESH_MS : refreshMs;
          setState({ content, request });
        } catch (failure) {
          if (!control.signal.aborted) setState((last) => ({ ...last, failure }));
        }
        await pause(pauseMs);
      }
    })();
    return () => control.abort();
  }, [request]);
  return { ...state, isOwn: state.request === request };
}

/** The content of a page. With an `error`, its `data` is the last known. */
export function usePage(page, name) {
  const { content, failure, isOwn } = useResponse(`pages/${page}?${new URLSearchParams({ name })}`);
  return {
    ...content,
    ...(!isOwn && { data: null, missing: null }),
    ...(failure && { error: failure.message, needsToken: failure.status === UNAUTHORIZED, missing: null }),
  };
}
