// SPDX-License-Identifier: Apache-2.0
//
// Merges the hosts' flow tables. A connection between two hosts is in the tables of both.

import { searchText } from "./filter.js";
import { SEVERITY, entry } from "./values.js";

/** The CSS class of each verdict. */
export const VERDICTS = {
  refused: "bad", dropped: "bad", "would-refuse": "doubtful", rejected: "doubtful",
  unanswered: "doubtful", forwarded: "good",
};

function verdictOf({ verdict, state, transport, refusedElsewhere }) {
  if (verdict !== "forwarded" || state === "open") return verdict;
  if (refusedElsewhere) return "refused";
  return transport === "udp" ? verdict : state;
}

function describe(raw) {
  const { port, transport, service } = raw;
  const verdict = verdictOf(raw);
  const portName = port ? `${port}/${transport}` : transport;
  const reason = (verdict === "dropped" ? raw.dropReason : raw.rule) ?? "";
  const portText = searchText(
    port, transport, portName, service && [service.port, `${service.port}/${transport}`]);
  const tint = VERDICTS[verdict] ?? "doubtful";
  return {
    port, transport, service, verdict, portName, reason, portText, tint, severity: SEVERITY[tint],
    key: `${portName} ${verdict}`, text: portText + searchText(verdict, reason),
    serviceText: searchText(service?.name, service?.address, service?.ipv6),
  };
}

class Flow {
  connections = 0;
  sent = 0;
  received = 0;
  time = "";
  /** The titles of the hosts that recorded the flow. */
  hosts = [];
  /** The sums over the rows of the last host. */
  #sums = null;

  constructor(client, server, outcome) {
    this.client = client;
    this.server = server;
    this.outcome = outcome;
  }

  get id() { return `${this.client.id} ${this.server.id} ${this.outcome.key}`; }

  /** Rows of one host add up. Between hosts, the larger count holds. */
  add(host, outcome, { 3: connections, 4: sent, 5: received, 6: time }) {
    if (this.#sums?.host !== host) {
      this.#sums = { host, connections: 0, sent: 0, received: 0 };
      this.hosts.push(host.title);
    }
    this.connections = Math.max(this.connections, this.#sums.connections += connections);
    this.sent = Math.max(this.sent, this.#sums.sent += sent);
    this.received = Math.max(this.received, this.#sums.received += received);
    if (time > this.time) this.time = time;
    // Only the client's host knows the service.
    if (outcome.service) this.outcome = outcome;
  }
}

const newMap = () => new Map();

/** Returns the cluster's flows, one for each client, server, port and verdict; worst first. */
export function mergeFlows(hosts, endpoints) {
  const flows = new Set();
  /** By outcome key, client and server. */
  const index = new Map();
  for (const host of hosts) {
    const table = host.snapshot.flows;
    const ends = table.endpoints.map((raw) => endpoints.resolve(raw, table));
    const outcomes = table.described ??= table.outcomes.map(describe);
    for (const row of table.rows) {
      const client = ends[row[0]];
      const outcome = outcomes[row[2]];
      const server = endpoints.server(ends[row[1]], outcome.service);
      const byServer = entry(entry(index, outcome.key, newMap), client, newMap);
      const flow = entry(byServer, server, () => new Flow(client, server, outcome));
      flow.add(host, outcome, row);
      flows.add(flow);
    }
  }
  // What the server's host discards is merely unanswered on the client's host.
  for (const { client, server, outcome, hosts: [host] } of flows) {
    if (outcome.tint !== "bad" || host !== server.host) continue;
    for (const verdict of ["unanswered", "forwarded"]) {
      const twin = index.get(`${outcome.portName} ${verdict}`)?.get(client)?.get(server);
      if (twin?.received === 0 && !twin.hosts.includes(host)) flows.delete(twin);
    }
  }
  endpoints.rank();
  return [...flows].sort((a, b) => a.outcome.severity - b.outcome.severity
    || a.client.rank - b.client.rank || a.server.rank - b.server.rank
    || (a.outcome.key < b.outcome.key ? -1 : 1));
}
