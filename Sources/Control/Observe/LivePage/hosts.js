// SPDX-License-Identifier: Apache-2.0
//
// The hosts view: the mesh, its paths, and each host's rates and drops.

import { html, legend, section, svg, tinted } from "./dom.js";
import { searchText, searched } from "./filter.js";
import { clusterPaths } from "./paths.js";
import { rate } from "./poller.js";
import { href, link, route } from "./route.js";
import { table } from "./table.js";
import { SEVERITY, amount, counted, cut, duration, entry } from "./values.js";

/** In a larger mesh, working paths are drawn for one host only. */
const SMALL_MESH = 10;
const LINE_COUNT_MAX = 400;

const toggle = ({ title }) => ({ host: route.host === title ? "" : title });

function health({ links, error, snapshot, isAsked, grant }) {
  if (!links) return { tint: "bad", summary: error };
  if (!isAsked) return { tint: "good", summary: grant ? "limited" : "connected" };
  if (!snapshot) return { tint: error ? "doubtful" : "faint", summary: error ?? "loading" };
  const summary = snapshot.problems.join("; ");
  return summary ? { tint: "doubtful", summary } : { tint: "good", summary: "ok" };
}

function drawHost(host, { x, y, degrees }, count) {
  const [isSmall, isLeft] = [count <= SMALL_MESH, x < 0];
  const place = isSmall ? { x, y: y + (y > 0 ? 24 : -22), "text-anchor": "middle" } : {
    x: x + (isLeft ? -11 : 11), y, "text-anchor": isLeft ? "end" : "start",
    transform: `rotate(${degrees + (isLeft ? 180 : 0)} ${x} ${y})`,
  };
  const { tint, summary } = health(host);
  return svg("a", { href: href(toggle(host)), class: tint, tabindex: -1 },
    svg("title", {}, `${host.title}: ${summary}`),
    svg("circle", { cx: x, cy: y, r: isSmall ? 11 : Math.min(7, 400 / count) }),
    svg("text", { ...place, class: isSmall || route.host === host.title ? "name" : "" },
      cut(host.title, isSmall ? 18 : 10)));
}

function drawMesh(hosts, paths) {
  const places = new Map(hosts.map((host, index) => {
    const degrees = (360 * index) / hosts.length - 90;
    const [x, y] = [Math.cos, Math.sin].map((f) => Math.round(170 * f((degrees * Math.PI) / 180)));
    return [host, { x, y, degrees }];
  }));
  const isSmall = hosts.length <= SMALL_MESH;
  const worst = new Map();
  for (const path of paths) {
    const isShown = isSmall || route.host || path.tint !== "good" || path.from.isLocal;
    if (!isShown || !places.has(path.to) || worst.size >= LINE_COUNT_MAX) continue;
    entry(worst, `${[path.from.name, path.to.name].sort()}`, () => path);
  }
  return svg("svg", { id: "mesh", viewBox: "-260 -260 520 520", "aria-hidden": true },
    [...worst.values()].reverse().map(({ from, to, tint, state }) => {
      const [a, b] = [places.get(from), places.get(to)];
      const middle = [a.x + b.x, a.y + b.y].map((twice) => twice / (isSmall ? 2 : 4));
      return svg("g", { class: tint }, svg("title", {}, `${from.title} to ${to.title}: ${state}`),
        svg("path", {
          class: "line", d: `M${a.x} ${a.y}Q${middle} ${b.x} ${b.y}`,
          "stroke-width": isSmall || tint !== "good" ? 2 : 0.7,
        }));
    }),
    hosts.map((host) => drawHost(host, places.get(host), hosts.length)));
}

function kernelShare(host) {
  const frames = rate(host, (one) => one.frames.received);
  return frames ? Math.min(100, (100 * rate(host, (one) => one.kernelFrames)) / frames) : undefined;
}

const rateColumn = (title, counter, unit) =>
  [title, (host) => rate(host, counter), (value) => amount(value, unit)];

const HOST_COLUMNS = [
  ["host", (host) => host.title,
    (title, host) => link(toggle(host), title, { "data-key": `host ${host.name}` })],
  ["version", (host) => host.snapshot?.version],
  ["up", (host) => host.snapshot?.uptimeSeconds, duration],
  ["containers", (host) => host.snapshot?.containers.length],
  rateColumn("traffic", (one) => 8 * one.receivedBytes, "bit/s"),
  rateColumn("frames/s", (one) => one.frames.received),
  ["in the kernel", kernelShare, (share) => amount(share, "%")],
  rateColumn("drops/s", (one) => one.frames.dropped),
  ["state", (host) => host.summary, (summary, host) => tinted(host.tint, summary)],
];

const PATH_COLUMNS = [
  ["from", (path) => path.from.title],
  ["to", (path) => path.to.title],
  ["path", (path) => path.state, (state, path) => tinted(path.tint, state)],
  ["round trip", (path) => path.roundTrip, (time) => time >= 0 && `${time.toFixed(1)} ms`],
  ["MTU", (path) => path.mtu],
  ["details", (path) => path.remark],
];

const GRANT_COLUMNS = [
  ["host", (grant) => grant.host.title],
  ["network", (grant) => grant.name],
  ["subnet", (grant) => grant.subnet],
  ["own addresses", (grant) => grant.block],
  ["imports", (grant) => grant.imports?.join(", ")],
  ["suspended", (grant) => grant.suspended, (reason) => reason && tinted("bad", reason)],
];

function grantRows(host) {
  const { networks } = host.grant;
  return (networks.length > 0 ? networks : [{ name: "none, only relays" }])
    .map((one) => ({ ...one, host, text: searchText(host.title, one.name, "limited") }));
}

const DROP_COLUMNS = [
  ["host", (drop) => drop.host.title],
  ["frames", (drop) => drop.frames],
  ["frames/s", ({ host, reason }) =>
    rate(host, (one) => one.drops.find((drop) => drop.reason === reason)?.frames ?? 0),
  (value) => amount(value)],
  ["reason", (drop) => drop.reason],
  ["meaning", (drop) => drop.sentence],
];

export function hostsView(cluster) {
  const isChosen = (host) => !route.host || host.title === route.host;
  const paths = searched(clusterPaths(cluster)).filter((p) => isChosen(p.from) || isChosen(p.to));
  const hosts = cluster.hosts.filter(isChosen).map((host) => ({
    ...host, ...health(host),
    text: searchText(host.title, host.name, host.snapshot?.version, health(host).summary),
  })).sort((a, b) => SEVERITY[a.tint] - SEVERITY[b.tint]);
  const drops = hosts.flatMap((host) => (host.snapshot?.drops ?? [])
    .map((drop) => ({ ...drop, host, text: searchText(host.title, drop.reason) })))
    .sort((a, b) => b.frames - a.frames);
  const grants = hosts.filter((host) => host.grant).flatMap(grantRows);
  const states = [...new Set(paths.map((path) => path.state))]
    .map((state) => `${paths.filter((path) => path.state === state).length} ${state}`);
  return [
    html("div", { class: "pair" },
      section("Mesh", [counted(cluster.hosts.length, "host"),
        cluster.hosts.length > SMALL_MESH && "; select one for its direct paths"],
      drawMesh(cluster.hosts, paths),
      legend({ good: "direct", doubtful: "relayed, over TCP or pending", bad: "silent or down" })),
      section("Paths", states.join(", "), table("paths", PATH_COLUMNS, paths, "No paths."))),
    section("Hosts", "", table("hosts", HOST_COLUMNS, searched(hosts), "No host matches.")),
    grants.length > 0 && section("Limited hosts", "they share no containers, flows or counters",
      table("grants", GRANT_COLUMNS, searched(grants), "No host matches.")),
    section("Drops", "", table("drops", DROP_COLUMNS, searched(drops), "No drops.")),
  ];
}
