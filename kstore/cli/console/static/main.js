// The frame around the pages. The address names the page: #/topics/NAME/TAB?PARAMETERS.

import { getToken, setToken, usePage } from "./api.js";
import { Broker } from "./broker.js";
import { clock } from "./format.js";
import { Group, Groups } from "./groups.js";
import { html, render, useEffect, useRef, useState } from "./lib.js";
import { Overview } from "./overview.js";
import { Topic, Topics } from "./topics.js";
import { Badge, Field } from "./widgets.js";

const SECTIONS = { overview: "Overview", topics: "Topics", groups: "Groups" };
const PAGES = { overview: Overview, topics: Topics, topic: Topic, groups: Groups, group: Group, broker: Broker };

/** The token of a printed address, or null for other text. */
const tokenIn = (address) => (address.includes("#token=") ? new URLSearchParams(address.split("#").at(-1)).get("token") : null);

function readRoute() {
  if (location.hash.startsWith("#token=")) {
    setToken(tokenIn(location.hash));
    history.replaceState(null, "", "#/overview");
  }
  const [path, search = ""] = location.hash.split(/\?(.*)/s);
  const [, wanted, encoded = "", tab] = path.split("/");
  const parameters = Object.fromEntries(new URLSearchParams(search));
  const section = Object.hasOwn(SECTIONS, wanted) ? wanted : "overview";
  const name = new URLSearchParams(`name=${encoded}`).get("name");
  if (wanted === "brokers" && name) return { section, name, page: "broker" };
  return { section, name, tab, parameters, page: name && section !== "overview" ? section.slice(0, -1) : section };
}

function useRoute() {
  const [route, setRoute] = useState(readRoute);
  useEffect(() => addEventListener("hashchange", () => setRoute(readRoute())), []);
  return route;
}

/** The system's choice holds until the user makes one. */
function ThemeButton({ onChange }) {
  const isDark = (localStorage.getItem("theme") ?? (matchMedia("(prefers-color-scheme: dark)").matches && "dark")) === "dark";
  function toggle() {
    localStorage.setItem("theme", (document.documentElement.dataset.theme = isDark ? "light" : "dark"));
    onChange();
  }
  return html`<button id="theme" onClick=${toggle}>${isDark ? "Light" : "Dark"} theme</button>`;
}

function TokenForm() {
  function submit(event) {
    event.preventDefault();
    const typed = event.target.token.value.trim();
    setToken(tokenIn(typed) ?? typed);
    location.reload();
  }
  return html`
    <h1>This console needs its token</h1>
    ${getToken() && html`<p class="banner bad" role="alert">The token is wrong, or from an earlier start.</p>`}
    <p>Open or paste the address that <code>kstore console</code> has printed, or enter the token from its file.</p>
    <form class="toolbar" onSubmit=${submit}>
      <${Field} label="Token or address" wide><input name="token" type="password" pattern="[ -~]+" required autofocus /><//>
      <button class="primary">Open</button>
    </form>`;
}

function Content({ route, content }) {
  const { data, error, missing, notices = [], time_s } = content;
  if (content.needsToken) return html`<${TokenForm} />`;
  return html`
    <div role="alert" class=${error && "sticky"}>
      ${error && html`<p class="banner bad">${error}${data && ` These figures are from ${clock(time_s)} UTC.`}</p>`}
      ${!error && notices.map((notice) => html`<p class="banner warn">${notice}</p>`)}
    </div>
    ${data
      ? html`
        <div class=${error && "stale"}>
          <${PAGES[route.page]} key=${route.name} data=${data} isStale=${Boolean(error)} tab=${route.tab} parameters=${route.parameters}
            mayWrite=${content.may_write} />
        </div>`
      : html`<p class="empty">${error ? "The console keeps trying." : (missing ?? "Loading…")}</p>`}`;
}

function Console() {
  const route = useRoute();
  const content = usePage(route.page, route.name);
  const main = useRef();
  const isFirst = useRef(true);
  const [, redraw] = useState();
  useEffect(() => {
    document.title = `${route.name || SECTIONS[route.section]} · kstore console`;
    if (!isFirst.current) main.current.focus({ preventScroll: true });
    isFirst.current = false;
    scrollTo(0, 0);
  }, [route.page, route.name]);
  return html`
    <header>
      <span class="brand"><img src="icon.svg" alt="" />kstore</span>
      <nav aria-label="Pages">
        ${Object.entries(SECTIONS).map(([name, title]) => html`
          <a href="#/${name}" aria-current=${name === route.section ? "page" : null}>${title}</a>`)}
      </nav>
      <span class="spring" />
      <span class="address" title=${content.bootstrap}>${content.bootstrap}</span>
      ${content.bootstrap && html`<${Badge} tone=${content.may_write ? "warn" : ""}>${content.may_write ? "may write" : "read-only"}<//>`}
      <${ThemeButton} onChange=${() => redraw({})} />
    </header>
    <main ref=${main} tabindex="-1"><${Content} route=${route} content=${content} /></main>`;
}

addEventListener("keydown", (event) => {
  const search = document.querySelector("input[type=search]");
  if (event.key === "/" && search && !event.target.closest("input, textarea, dialog")) {
    event.preventDefault();
    search.focus();
  }
});

document.documentElement.dataset.theme = localStorage.getItem("theme") ?? "";
render(html`<${Console} />`, document.getElementById("console"));
