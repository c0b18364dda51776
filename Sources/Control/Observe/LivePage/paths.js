// SPDX-License-Identifier: Apache-2.0
//
// Describes the paths between hosts, from each host's own report or else from the mesh's topology.

import { searchText } from "./filter.js";
import { SEVERITY, entry, joined } from "./values.js";

const DEGRADED = ["relayed", "over TCP", "pending", "restarting", "connecting"];
const UNREMARKABLE = ["chosen", "unmeasured", "no_gain"];

function candidateName({ kind, address, via }) {
  if (kind === "tcp") return "over TCP";
  return via ? `through ${via.nickname}` : `to ${address}`;
}

function stateOf({ silent, via, state, path }) {
  if (silent) return "silent";
  if (via) return "relayed";
  if (path?.kind === "tcp") return "over TCP";
  return state === "established" ? "direct" : state;
}

/** Summarises all of a host's connections with one peer. */
function describe(connections) {
  const best = connections.find((one) => one.state === "established")
    ?? connections.find((one) => one.via) ?? connections[0];
  const state = best.path?.kind === "direct" && !best.silent ? "direct" : stateOf(best);
  const cipher = best.security?.suite ?? (best.encrypted ? "encrypted" : "in clear");
  return {
    state, roundTrip: best.path?.round_trip_ms, mtu: best.path?.mtu ?? best.mtu,
    remark: joined([
      state === "silent" && "no heartbeats",
      state === "relayed" && `through ${best.via?.nickname}`,
      best.path?.loss_percent >= 0.5 && `${Math.round(best.path.loss_percent)} % loss`,
      best.path?.advice ?? best.problem,
      ...(best.path?.candidates ?? []).filter((one) => !UNREMARKABLE.includes(one.verdict))
        .map((one) => `not ${candidateName(one)}: ${one.verdict.replace("_", " ")}`),
      best.state === "established"
        && joined([best.overlay, cipher, best.underlay === "kernel" && "kernel fast path"]),
      best.overlay === "sleeve" && !best.encrypted && best.overlay_reason,
    ], "; "),
  };
}

function pathsFrom(host, byName, connections) {
  const reports = new Map([...host.everLinked].map((name) => [name, []]));
  for (const one of connections ?? []) {
    entry(reports, one.peer?.name ?? one.address, () => []).push(one);
  }
  return [...reports].flatMap(([name, all]) => {
    const to = byName.get(name) ?? { title: all[0]?.peer?.nickname || name };
    // The other end's report is newer than the topology.
    if (!connections && to.snapshot) return [];
    const isUp = host.links.has(name) && to.links?.has(host.name);
    const path = all.length > 0 ? describe(all) : { state: isUp ? "connected" : "down" };
    const tint = ["direct", "connected"].includes(path.state) ? "good"
      : DEGRADED.includes(path.state) ? "doubtful" : "bad";
    const text = searchText(host.title, to.title, path.state, path.remark);
    return { ...path, from: host, to, tint, text };
  });
}

/** Returns the paths as each host sees them, worst first. */
export function clusterPaths({ hosts, state }) {
  const byName = new Map(hosts.map((host) => [host.name, host]));
  return hosts.filter((host) => host.links)
    .flatMap((host) => pathsFrom(host, byName, (host.isLocal ? state : host.snapshot)?.connections))
    .sort((a, b) => SEVERITY[a.tint] - SEVERITY[b.tint]);
}
