// SPDX-License-Identifier: Apache-2.0
//
// Draws the service map: a lane for each project, with clients to the left of their servers.

import { svg } from "./dom.js";
import { assignColumns } from "./graph.js";
import { href, route } from "./route.js";
import { compareText, counted, cut, entry, sum } from "./values.js";

// In pixels.
const CARD = { width: 156, height: 58 };
const GAP = { column: 64, row: 24, lane: 6 };
const MARGIN = 40;
const LANE_HEADING = 28;
/** A wide map shrinks to this scale before it scrolls. */
const SCALE_MIN = 0.75;

/** Returns the lanes from top to bottom, each with its nodes by column. */
function lanesOf(nodes, columnCount) {
  const byName = new Map();
  for (const node of nodes) {
    entry(byName, node.lane, () => Array.from({ length: columnCount }, () => []))[node.column]
      .push(node);
  }
  const order = (name) => (name === route.project ? 0 : /^[^(]/.test(name) ? 1 : 2);
  let next = 0;
  return [...byName].sort(([a], [b]) => order(a) - order(b)).map(([name, columns]) => {
    const rowCount = Math.max(...columns.map((column) => column.length));
    const [top, bottom] = [next, next + LANE_HEADING + rowCount * (CARD.height + GAP.row)];
    next = bottom + GAP.lane;
    return { name, columns, top, bottom };
  });
}

/** Sets each node's position. Returns the lanes and the map's size. */
function layOut(graph, available) {
  const pitch = CARD.width + GAP.column;
  assignColumns(graph, Math.max(2, Math.floor((available - 2 * MARGIN + GAP.column) / pitch)));
  const count = 1 + Math.max(1, ...graph.nodes.map((node) => node.column));
  const width = Math.max(available, count * pitch - GAP.column + 2 * MARGIN);
  const step = Math.floor(Math.min(2 * pitch, (width - 2 * MARGIN - CARD.width) / (count - 1)));
  const lanes = lanesOf(graph.nodes, count);
  // Ordering servers by their clients' mean height avoids most crossings.
  const level = ({ clients }) =>
    (clients.size > 0 ? sum([...clients].map(({ y }) => y ?? 0)) / clients.size : Number.MAX_VALUE);
  for (let column = 0; column < count; column += 1) {
    for (const { columns, top } of lanes) {
      columns[column].sort((a, b) => level(a) - level(b)).forEach((node, row) => {
        node.x = MARGIN + column * step;
        node.y = top + LANE_HEADING + row * (CARD.height + GAP.row);
      });
    }
  }
  return { lanes, width, height: lanes.at(-1).bottom, gap: step - CARD.width };
}

/** Returns the height at which each edge meets the card at one of its ends. */
function anchors(edges, end, farEnd) {
  const byNode = new Map();
  for (const edge of edges) entry(byNode, edge[end], () => []).push(edge);
  const span = (edge) => Math.abs(edge.to.column - edge.from.column - 1);
  return new Map([...byNode].flatMap(([node, all]) => all
    .sort((a, b) => a[farEnd].y - b[farEnd].y || span(a) - span(b))
    .map((edge, at) => [edge, Math.round(node.y + (CARD.height * (at + 0.5)) / all.length)])));
}

/** Returns an edge's path. Edges that pass other columns run in the gap below the client's row. */
function pathOf({ from, to }, startY, endY, gap) {
  const [startX, endX] = [from.x + CARD.width, to.x - 6];
  const curve = (x1, y1, x2, y2) => `C${(x1 + x2) / 2} ${y1} ${(x1 + x2) / 2} ${y2} ${x2} ${y2}`;
  const start = `M${startX} ${startY}`;
  if (to.column === from.column + 1) return `${start}${curve(startX, startY, endX - 12, endY)}h12`;
  const y = from.y + CARD.height + 4 + ((startY - from.y + 7 * from.column) % (GAP.row - 7));
  if (to.column > from.column) {
    return `${start}${curve(startX, startY, startX + gap, y)}H${to.x - gap}`
      + `${curve(to.x - gap, y, endX - 12, endY)}h12`;
  }
  return `${start}C${startX + 28} ${startY} ${startX + 28} ${y} ${startX} ${y}H${endX - 12}`
    + `C${endX - 38} ${y} ${endX - 38} ${endY} ${endX - 12} ${endY}h12`;
}

function drawEdge(edge, startY, endY, gap) {
  const { from, to, tint, flows, connections } = edge;
  const outcomes = [...new Set(flows.map((flow) => flow.outcome.key))];
  const d = pathOf(edge, startY, endY, gap);
  return svg("a", {
    class: `edge ${tint}`, "data-key": `${from.id} ${to.id} ${tint}`,
    "data-from": from.id, "data-to": to.id, tabindex: tint === "good" ? -1 : 0,
    href: href(tint !== "good" && outcomes.length === 1 ? { flow: flows[0].id }
      : { from: from.id, to: to.id }),
  },
  svg("title", {}, `${from.title} to ${to.title}: ${cut(outcomes.join(", "), 120)}; `
    + counted(connections, "connection")),
  svg("path", { class: "target", d }),
  svg("path", { class: "line", d, "stroke-width": 1.2 + Math.min(6, `${connections}`.length) / 6 }),
  svg("path", { class: "arrow", d: `M${to.x} ${endY}l-8 -4v8z` }),
  tint === "bad" && [
    svg("circle", { cx: to.x - 18, cy: endY, r: 8 }),
    svg("path", { class: "cross", d: `M${to.x - 21} ${endY - 3}l6 6m0 -6l-6 6` }),
  ]);
}

function caption({ kind, members, isProject }) {
  const distinct = (key) => new Set(members.map((one) => one[key])).size;
  if (kind === "other") return counted(members.length, "address", "addresses");
  if (kind === "host" || kind === "service") return counted(distinct("title"), kind);
  if (isProject) return counted(distinct("group"), "service");
  const place = distinct("host") > 1 ? `${distinct("host")} hosts` : members[0].host ?? "a host";
  return `${distinct("address")} on ${place}`;
}

function drawNode(node) {
  const { id, x, y, isProject, blocked } = node;
  const isCurrent = route.service === id;
  const ports = [...node.ports].sort(compareText).join(" ").replaceAll("/tcp", "");
  const text = (row, style, content, length) =>
    svg("text", { x: x + 9, y: y + 14 + 16 * row, class: style }, cut(content, length));
  return svg("a", {
    class: "node", "data-key": id, "aria-current": isCurrent,
    href: href({ from: "", to: "", service: isProject || isCurrent ? "" : id,
      project: isProject ? id : route.project }),
  },
  svg("title", {}, `${id}: ${caption(node)}; ${counted(blocked, "flow")} refused or dropped`),
  isProject && svg("rect", { x: x + 3, y: y - 3, rx: 6, ...CARD }),
  svg("rect", { x, y, rx: 6, ...CARD }),
  text(0, "name", node.title, 17), text(1, "faint", caption(node), 21),
  isProject ? blocked > 0 && text(2, "bad", `✕ ${counted(blocked, "flow")}`, 21)
    : ports && text(2, "faint", `serves ${ports}`, 21));
}

export function drawMap(graph, available) {
  const { lanes, width, height, gap } = layOut(graph, available);
  const [starts, ends] = [anchors(graph.edges, "from", "to"), anchors(graph.edges, "to", "from")];
  const size = { width: Math.max(available, width * SCALE_MIN), viewBox: `0 0 ${width} ${height}` };
  return svg("svg", { id: "map", role: "group", "aria-label": "Service map", ...size },
    svg("g", {}, lanes.map(({ name, top, bottom }) => [
      svg("rect", { class: "lane", y: top, width, height: bottom - top, rx: 6 }),
      svg("text", { class: "name faint", x: 10, y: top + 13 },
        name || "Projects: select one for its services"),
    ])),
    svg("g", {}, [...graph.edges].reverse()
      .map((edge) => drawEdge(edge, starts.get(edge), ends.get(edge), gap))),
    svg("g", {}, graph.nodes.map(drawNode)));
}

/** Dims the edges that do not touch the node under the pointer or keyboard focus. */
export function highlightMap() {
  const node = document.querySelector(".node:hover, .node:focus-visible")?.dataset.key;
  for (const { classList, dataset } of document.querySelectorAll(".edge")) {
    classList.toggle("dimmed", Boolean(node) && dataset.from !== node && dataset.to !== node);
  }
}
