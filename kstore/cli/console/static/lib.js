// The libraries of `vendor`. Preact sets all text as text nodes, so names and records never become markup.

export const html = htm.bind(preact.h);
export const { render } = preact;
export const { useEffect, useLayoutEffect, useMemo, useRef, useState } = preactHooks;
