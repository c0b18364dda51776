// SPDX-License-Identifier: Apache-2.0
//
// The page's entry point: connects the poller, the route and the views.

import { FlowDetail } from "./detail.js";
import { byID, focusKey, html, show } from "./dom.js";
import { Endpoints } from "./endpoints.js";
import { NO_FILTERS } from "./filter.js";
import { VERDICTS, mergeFlows } from "./flows.js";
import { hostsView } from "./hosts.js";
import { highlightMap } from "./map.js";
import { Poller } from "./poller.js";
import { href, link, readRoute, route } from "./route.js";
import { trafficView } from "./traffic.js";
import { compareText, counted, cut, entry, joined } from "./values.js";
import { containersView, servicesView } from "./workloads.js";

const VIEWS = [
  { id: "", title: "Traffic", draw: trafficView, items: (all) => all.flows,
    filters: Object.keys(NO_FILTERS) },
  { id: "hosts", title: "Hosts", draw: hostsView, items: (all) => all.hosts,
    filters: ["q", "host"] },
  { id: "containers", title: "Containers", draw: containersView,
    items: (all) => all.endpoints.containers, filters: ["q", "project", "host", "service"] },
  { id: "services", title: "Services", draw: servicesView, items: (all) => all.state.services,
    filters: ["q", "project", "host", "service"] },
];
/** A section's padding, border and scroll bar, in pixels. */
const SECTION_INSET = 46;

const poller = new Poller(scheduleUpdate);
const detail = new FlowDetail(() => show("detail", detail.draw(cluster)));
/** The merged snapshots; null until weftd has answered. */
let cluster = null;
let updateTimer = null;
/** In milliseconds. Keeps updates to a tenth of the browser's time, so that input stays prompt. */
let updateDelay = 1000;
/** The `data-key` of the link that opened the flow's details. */
let openerKey = null;

/** Batches the hosts' answers. The first complete set is shown at once. */
function scheduleUpdate() {
  if (!poller.isLoading && (cluster?.isLoading ?? true)) update();
  else updateTimer ??= setTimeout(update, updateDelay);
}

function update() {
  clearTimeout(updateTimer);
  updateTimer = null;
  const start = performance.now();
  const { state, revision, isLoading, isPaused } = poller;
  if (state && !isPaused) {
    const hosts = [...poller.hosts.values()].sort((a, b) => compareText(a.title, b.title));
    if (cluster?.revision !== revision) {
      const answering = hosts.filter((host) => host.snapshot);
      const endpoints = new Endpoints(answering);
      cluster = { revision, endpoints, flows: mergeFlows(answering, endpoints) };
    }
    Object.assign(cluster, { state, hosts, isLoading });
  }
  draw();
  updateDelay = Math.max(500, Math.min(5000, 10 * (performance.now() - start)));
}

function drawFilters({ filters }) {
  const choices = {
    project: [...cluster.endpoints.projects].sort(compareText),
    host: cluster.hosts.map((host) => host.title), verdict: Object.keys(VERDICTS),
  };
  for (const [id, values] of Object.entries(choices)) {
    const chosen = route[id] ?? "";
    show(id, [...new Set(["", ...values, chosen])]
      .map((value) => html("option", { value }, value || `All ${id}s`)));
    if (byID(id).value !== chosen) byID(id).value = chosen;
    byID(id).hidden = !filters.includes(id);
  }
  const active = filters.filter((id) => route[id]);
  show("chips", active.filter((id) => id !== "q" && !choices[id])
    .map((id) => link({ [id]: "" }, `${id} ${route[id]} ✕`, { title: "Remove this filter" })),
  active.length > 0 && link(NO_FILTERS, "Clear"));
}

function drawAlerts() {
  const hostsByMessage = new Map();
  for (const { title, error, snapshot } of cluster.hosts) {
    for (const message of error ? [error] : snapshot?.problems ?? []) {
      entry(hostsByMessage, message, () => []).push(title);
    }
  }
  const missing = cluster.hosts.filter((host) => host.error).map((host) => host.title);
  const problems = new Set(cluster.hosts.flatMap((host) => host.snapshot?.problems ?? []));
  show("alerts", hostsByMessage.size > 0 && html("details", {},
    html("summary", {}, joined([
      missing.length > 0 && `No data from ${cut(missing.join(", "), 80)}`,
      problems.size > 0 && `${counted(problems.size, "problem")}: ${cut([...problems][0], 100)}`,
    ], ". ")),
    html("ul", {}, [...hostsByMessage].map(([message, hosts]) =>
      html("li", {}, html("b", {}, hosts.join(", ")), `: ${message}`)))));
}

function draw() {
  const local = cluster?.hosts.find((host) => host.isLocal)?.title;
  const progress = !cluster || cluster.isLoading ? "loading" : `live from ${local}`;
  document.body.classList.toggle("stale", Boolean(poller.error));
  show("live", poller.error ?? (poller.isPaused ? "paused" : progress));
  show("pause", poller.isPaused ? "Resume" : "Pause");
  if (!cluster) return;
  const view = VIEWS.find(({ id }) => id === route.view) ?? VIEWS[0];
  document.title = `${view.title} – Weft on ${local}`;
  byID("detail").hidden = !route.flow;
  show("view", view.draw(cluster, byID("view").clientWidth - SECTION_INSET));
  show("detail", detail.draw(cluster));
  show("views", VIEWS.map(({ id, title, items }) => link({ view: id, flow: "", sort: "" },
    [title, html("small", {}, items(cluster).length)], { "aria-current": id === view.id })));
  drawFilters(view);
  drawAlerts();
  highlightMap();
}

function followRoute() {
  const [earlier, focused] = [route, document.activeElement?.dataset.key];
  readRoute();
  if (byID("q").value !== (route.q ?? "")) byID("q").value = route.q ?? "";
  draw();
  if (route.flow === earlier.flow) {
    for (const pane of document.querySelectorAll(".scroll")) pane.scrollTop = 0;
  } else if (route.flow) {
    openerKey = focused;
    byID("detail").focus({ preventScroll: true });
  } else if (openerKey) {
    focusKey(openerKey);
  }
}

function navigate(fragment, method = "pushState") {
  history[method](null, "", fragment);
  followRoute();
}

function handleKey(event) {
  const { key, target } = event;
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  const row = target.closest("tbody tr");
  const next = { ArrowDown: row?.nextSibling, ArrowUp: row?.previousSibling }[key];
  if (next) next.querySelector("a")?.focus();
  else if (key === "Escape" && route.flow) navigate(href({ flow: "", page: route.page }));
  else if (key === "/" && target.id !== "q") byID("q").focus();
  else if (key === "Enter" && target.id === "q") document.querySelector("tbody a")?.focus();
  else return;
  event.preventDefault();
}

function handleClick(event) {
  const anchor = event.target.closest("a");
  if (anchor && !event.ctrlKey && !event.metaKey && !event.shiftKey) {
    // The browser would scroll to the top for an empty fragment.
    event.preventDefault();
    navigate(anchor.getAttribute("href"));
  } else if (event.target.id === "pause") {
    poller.isPaused = !poller.isPaused;
    update();
  } else if (event.target.matches(".copy")) {
    // `navigator.clipboard` is missing on plain HTTP, except at loopback.
    getSelection().selectAllChildren(event.target.previousSibling);
    document.execCommand("copy");
  }
}

byID("filters").addEventListener("input", ({ target: { id, value } }) =>
  navigate(href({ [id]: value }), id === "q" && route.q ? "replaceState" : "pushState"));
addEventListener("hashchange", followRoute);
addEventListener("resize", draw);
addEventListener("keydown", handleKey);
addEventListener("click", handleClick);
for (const type of ["pointerover", "focusin"]) addEventListener(type, highlightMap);
followRoute();
poller.run();
