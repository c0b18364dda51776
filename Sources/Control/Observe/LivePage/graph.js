// SPDX-License-Identifier: Apache-2.0
//
// Reduces flows to a graph of services or projects, and assigns each node a column.

import { OUTSIDE } from "./endpoints.js";
import { SEVERITY, compareText, entry } from "./values.js";

/** Above this number of services, each project that is not selected becomes one node. */
const SERVICE_COUNT_MAX = 30;
const OUTSIDE_COUNT_MAX = 6;
const NODE_COUNT_MAX = 80;
const EDGE_COUNT_MAX = 200;
const COLUMN_COUNT_MAX = 8;

function collapsedProjects(endpoints, selected) {
  const groups = new Map();
  for (const { project, group } of endpoints) entry(groups, project, () => new Set()).add(group);
  const isLarge = new Set(endpoints.map((one) => one.group)).size > SERVICE_COUNT_MAX
    && [...groups.keys()].filter((project) => project !== OUTSIDE).length > 1;
  return new Set([...groups.keys()].filter((project) => !selected.includes(project)
    && (isLarge || (project === OUTSIDE && groups.get(project).size > OUTSIDE_COUNT_MAX))));
}

function nodesByEndpoint(flows, selected) {
  const endpoints = new Set();
  for (const { client, server } of flows) endpoints.add(client).add(server);
  const collapsed = collapsedProjects([...endpoints], selected);
  const nodes = new Map();
  return new Map([...endpoints].map((endpoint) => {
    const { project, group, service, kind } = endpoint;
    const isProject = collapsed.has(project);
    const id = isProject ? project : group;
    const node = entry(nodes, id, () => ({
      id, isProject, kind, title: isProject ? project : service, lane: isProject ? "" : project,
      members: [], ports: new Set(), blocked: 0, edges: new Map(),
    }));
    node.members.push(endpoint);
    return [endpoint, node];
  }));
}

/** `selected` lists the projects that always show their services. */
export function buildGraph(flows, selected) {
  const nodeOf = nodesByEndpoint(flows, selected);
  const all = [];
  for (const flow of flows) {
    const from = nodeOf.get(flow.client);
    const to = nodeOf.get(flow.server);
    const { tint } = flow.outcome;
    if (tint === "bad") to.blocked += 1;
    if (tint === "good") to.ports.add(flow.outcome.portName);
    const byTint = entry(from.edges, to, () => ({}));
    if (!byTint[tint]) all.push(byTint[tint] = { from, to, tint, flows: [], connections: 0 });
    byTint[tint].flows.push(flow);
    byTint[tint].connections += flow.connections;
  }
  all.sort((a, b) => SEVERITY[a.tint] - SEVERITY[b.tint] || b.flows.length - a.flows.length);
  const [nodes, edges] = [new Set(), []];
  let omitted = 0;
  for (const edge of all) {
    const added = !nodes.has(edge.from) + !nodes.has(edge.to);
    if (edges.length >= EDGE_COUNT_MAX || nodes.size + added > NODE_COUNT_MAX) {
      omitted += edge.flows.length;
    } else {
      nodes.add(edge.from).add(edge.to);
      if (edge.from !== edge.to || !edge.from.isProject) edges.push(edge);
    }
  }
  return { nodes: [...nodes].sort((a, b) => compareText(a.id, b.id)), edges, omitted };
}

/**
 * Sets each node's `clients`, and its `column` to the right of theirs. Nodes without edges are
 * spread over `visibleCount` columns.
 */
export function assignColumns({ nodes, edges }, visibleCount) {
  for (const node of nodes) node.clients = new Set();
  const reaches = (from, to) => {
    const seen = new Set([to]);
    for (const node of seen) for (const client of node.clients) seen.add(client);
    return seen.has(from);
  };
  // Cycles are broken at their worst edge.
  for (const { from, to } of [...edges].sort((a, b) => SEVERITY[b.tint] - SEVERITY[a.tint])) {
    if (!reaches(to, from)) to.clients.add(from);
  }
  const columnOf = (node) => node.column ??=
    Math.min(COLUMN_COUNT_MAX - 1, 1 + Math.max(-1, ...[...node.clients].map(columnOf)));
  nodes.forEach(columnOf);
  let spread = 0;
  for (const node of nodes.filter(({ clients }) => clients.size === 0)) {
    const servers = nodes.filter(({ clients }) => clients.has(node)).map(({ column }) => column);
    node.column = servers.length > 0 ? Math.min(...servers) - 1 : spread++ % visibleCount;
  }
}
