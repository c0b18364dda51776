// SPDX-License-Identifier: Apache-2.0
//
// The traffic view: the service map and the table of flows.

import { html, legend, section } from "./dom.js";
import { filterFlows } from "./filter.js";
import { buildGraph } from "./graph.js";
import { drawMap } from "./map.js";
import { link, route } from "./route.js";
import { table } from "./table.js";
import { amount, counted, duration, joined, sum } from "./values.js";

const endpointColumn = (end) => [end, (flow) => flow[end].rank,
  (_, flow) => [flow[end].title, " ", html("small", {}, flow[end].host)]];

const COLUMNS = [
  ["verdict", (flow) => flow.outcome.verdict, (verdict, { id, client, server, outcome }) =>
    link({ flow: id, page: route.page }, verdict, {
      class: outcome.tint, "data-key": id, "aria-current": id === route.flow,
      "aria-label": `${client.title} to ${server.title}, ${outcome.key}`,
    })],
  endpointColumn("client"),
  endpointColumn("server"),
  ["port", (flow) => flow.outcome.port, (_, flow) => flow.outcome.portName],
  ["count", (flow) => flow.connections],
  ["bytes", (flow) => flow.sent + flow.received, (bytes) => amount(bytes, "B")],
  ["latest", (flow) => flow.time, (time) => new Date(time).toTimeString().slice(0, 8)],
  ["rule or reason", (flow) => flow.outcome.reason],
];

function coverage(hosts) {
  const tables = hosts.flatMap((host) => host.snapshot?.flows ?? []);
  const seconds = tables.flatMap((one) => one.recordingSeconds ?? []);
  const missing = sum(tables.map((one) => one.missing));
  return [
    seconds.length > 0
      && `recorded on ${counted(seconds.length, "host")} for ${duration(Math.max(...seconds))}`,
    missing > 0 && `${counted(missing, "connection")} beyond the hosts' limits omitted`,
  ];
}

export function trafficView(cluster, width) {
  const flows = filterFlows(cluster.flows);
  const services = [route.service, route.from, route.to].filter((id) => id?.includes("/"));
  const graph = buildGraph(flows, [route.project, ...services.map((id) => id.split("/")[0])]);
  const refused = flows.filter((flow) => flow.outcome.verdict === "refused").length;
  const note = [`${flows.length} of ${cluster.flows.length}`, ...coverage(cluster.hosts)];
  return [
    flows.length > 0 && section("Service map", [
      refused > 0
        && link({ verdict: "refused" }, counted(refused, "refused flow"), { class: "bad" }),
      graph.omitted > 0 && ` (${counted(graph.omitted, "flow")} not drawn: add a filter)`,
    ], html("div", { class: "scroll" }, drawMap(graph, width)), legend({
      good: "forwarded", doubtful: "unanswered, rejected or would be refused",
      bad: "refused or dropped",
    })),
    section("Flows", joined(note, "; "), table("flows", COLUMNS, flows, cluster.flows.length > 0
      ? "No flow matches the filters." : "No flows yet. Connections appear with their next data.")),
  ];
}
