// SPDX-License-Identifier: Apache-2.0
//
// Identifies the containers and other endpoints in hosts' snapshots, and their project and service.

import { searchText } from "./filter.js";
import { compareText, entry, labelTexts } from "./values.js";

const COMPOSE_PROJECT = "com.docker.compose.project";
export const COMPOSE_SERVICE = "com.docker.compose.service";
/** Label sets that identify a workload, in order of preference. The last label names it. */
const ROLES = [
  [COMPOSE_PROJECT, COMPOSE_SERVICE], ["com.docker.swarm.service.name"],
  ["app.kubernetes.io/name"], ["app"], ["k8s-app"],
];
export const OUTSIDE = "(outside)";

export const roleOf = (labels) => ROLES.find((keys) => keys.every((key) => key in labels));

function projectOf({ kind, name, labels, limited, host }) {
  if (limited && kind === "container") return `(on ${host})`;
  if (kind === "pod") return name.split("/")[0];
  return { host: "(hosts)", service: "(services)", other: OUTSIDE }[kind]
    ?? labels[COMPOSE_PROJECT] ?? labels["com.docker.stack.namespace"] ?? "(no project)";
}

/** Spells out the fields, because objects of one shape are several times faster to filter. */
function describe(facts, id) {
  const { kind, name, names, address, ipv6, labels, host } = facts;
  const title = name ?? ipv6 ?? address;
  const [project, service] = [projectOf(facts), labels[roleOf(labels)?.at(-1)] || title];
  return {
    id, kind, names, address, ipv6, labels, host, title, project, service, rank: 0,
    group: `${project}/${service}`,
    text: searchText(title, names, address, ipv6, host, project, labelTexts(labels)),
  };
}

function describeContainer({ title, attachment }, owner) {
  const prefixes = [...attachment.addresses, ...attachment.ipv6_addresses ?? []];
  const addresses = prefixes.map((prefix) => prefix.split("/")[0]);
  const endpoint = describe({
    kind: attachment.pod ? "pod" : "container", name: title, labels: attachment.labels ?? {},
    address: addresses[0], host: owner.title,
  });
  endpoint.text += searchText(addresses, attachment.container);
  return Object.assign(endpoint, { addresses, prefixes, owner, attachment });
}

export class Endpoints {
  /** The attached containers of all hosts that answer. */
  containers;
  #attached = new Map();
  #byID = new Map();
  #byAddress = new Map();

  constructor(hosts) {
    this.containers = hosts.flatMap((host) =>
      host.snapshot.described ??= host.snapshot.containers.map((c) => describeContainer(c, host)));
    for (const one of this.containers) {
      for (const address of one.addresses) this.#attached.set(address, one);
    }
    // An endpoint's own host describes the endpoint best.
    for (const { snapshot: { flows } } of hosts) {
      for (const raw of flows.endpoints) if (raw.identity.local) this.resolve(raw, flows);
    }
  }

  /** Returns the one object that stands for an endpoint in the flows of all hosts. */
  resolve(raw, table) {
    const { identity, labels } = raw;
    const address = identity.ipv6 ?? identity.address;
    // The server of a refused DNS query has only a name.
    const isQuery = address === "0.0.0.0";
    if (identity.kind === "other" && !isQuery && !identity.limited
      && this.#byAddress.has(address)) {
      return this.at(address);
    }
    // Addresses are reused, and only these names are the same on all hosts.
    const name = identity.kind === "pod" || isQuery ? identity.name : identity.names?.[0];
    // A limited host can forge the address of a container.
    if (identity.limited) raw.id ??= `${address}@${identity.host}`;
    const id = raw.id ??= name ? `${name}@${address}` : address;
    return entry(this.#byID, id, () => {
      const facts = { ...identity, labels: Object.fromEntries(labels.map((i) => table.labels[i])) };
      const attached = this.#attached.get(address);
      if (attached && !identity.name && !identity.limited) {
        for (const key of ["kind", "labels", "host"]) facts[key] = attached[key];
        facts.name = attached.title;
      }
      const endpoint = describe(facts, id);
      if (!identity.limited) this.#byAddress.set(address, endpoint);
      return endpoint;
    });
  }

  /** Returns a flow's server, which is the service if the flow reached no replica. */
  server(endpoint, service) {
    if (endpoint.kind !== "other" || service?.address !== endpoint.address) return endpoint;
    const { name, address, ipv6 } = service;
    const id = `${name}@${ipv6 ?? address}`;
    return entry(this.#byID, id,
      () => describe({ kind: "service", name, address, ipv6, labels: {} }, id));
  }

  at(address) {
    return this.#byAddress.get(address) ?? this.#attached.get(address)
      ?? describe({ kind: "other", address, labels: {} }, address);
  }

  /** Numbers the endpoints by title, which makes sorting flows cheap. */
  rank() {
    [...this.#byID.values()].sort((a, b) => compareText(a.title, b.title))
      .forEach((endpoint, index) => { endpoint.rank = index; });
  }

  get projects() {
    return new Set([...this.containers, ...this.#byID.values()].map((one) => one.project));
  }
}
