// SPDX-License-Identifier: Apache-2.0
//
// Polls weftd for the mesh, and through weftd for each host's snapshot (WebUISnapshot.swift).

import { entry } from "./values.js";

/** Browsers open six connections to a server. Two stay free for other requests. */
const REQUEST_COUNT_MAX = 4;
/** A host is polled every 2 s, or less often to stay within this rate for the whole cluster. */
const SNAPSHOTS_PER_SECOND = 6;

/** Throws an error whose message is meant for the user. */
export async function request(path, parameters = {}) {
  const response = await fetch(`${path}?${new URLSearchParams(parameters)}`, {
    headers: { Authorization: `Bearer ${sessionStorage.getItem("token")}` },
    signal: AbortSignal.timeout(path === "state" ? 5000 : 30000),
  }).catch(() => null);
  if (!response) throw new Error("weftd does not answer");
  if (response.status === 401) throw new Error("open the URL that `weft ui` prints now");
  const body = await response.json().catch(() => null);
  if (response.ok && body) return body;
  throw new Error(body?.error ?? `weftd's answer is unreadable (status ${response.status})`);
}

async function requestSnapshot({ isLocal, name }) {
  if (isLocal) return request("snapshot");
  const { hosts: [{ response, failure }] } = await request("snapshot", { host: name });
  if (failure) throw new Error(failure.message);
  if (!response.flows?.rows) throw new Error("unreadable answer; run the same version of Weft");
  return response;
}

export class Poller {
  /** The last response of `/state`. */
  state = null;
  /** Why `state` is outdated. */
  error = null;
  isPaused = false;
  /** By peer name. Hosts that leave the mesh stay, so that their loss is visible. */
  hosts = new Map();
  /** Increases with each change to a host's snapshot. */
  revision = 0;

  constructor(onChange) { this.onChange = onChange; }

  /** A hidden tab does not poll, so that hosts can stop recording. */
  get #isActive() { return !this.isPaused && !document.hidden; }

  get isLoading() {
    return [...this.hosts.values()].some((one) => one.isAsked && !one.snapshot && !one.error);
  }

  async run() {
    for (;;) {
      const pause = new Promise((resolve) => setTimeout(resolve, 1000));
      if (this.#isActive) await this.#pollState();
      await pause;
    }
  }

  async #pollState() {
    try {
      this.state = await request("state");
      this.error = null;
      this.#updateHosts();
      this.#pollDueHosts();
    } catch (error) {
      this.error = error.message;
    }
    this.onChange();
  }

  #host({ name, nickname }) {
    const host = entry(this.hosts, name, () => ({ name, due: 0, everLinked: new Set() }));
    host.title = nickname || name || (host.snapshot?.hostName ?? "this host");
    return host;
  }

  #updateHosts() {
    const peers = this.state.hosts.length > 0 ? this.state.hosts : [{ name: "", links: [] }];
    for (const member of this.hosts.get(peers[0].name)?.snapshot?.peers ?? []) this.#host(member);
    for (const host of this.hosts.values()) host.links = null;
    peers.forEach((peer, index) => {
      const host = this.#host(peer);
      host.isLocal = index === 0;
      host.links = new Set(peer.links.map((other) => peers[other].name));
      for (const other of host.links) host.everLinked.add(other);
    });
    const limited = this.state.limited ?? [];
    for (const host of this.hosts.values()) {
      host.grant = limited.find((one) => one.name === host.name);
      // Limited hosts neither ask nor are asked.
      host.isAsked = host.isLocal || !(host.grant || limited[0]?.local);
      if (!host.links) this.#record(host, undefined, "not connected to the mesh");
      else if (!host.isAsked) this.#record(host, undefined, undefined);
    }
  }

  #pollDueHosts() {
    if (!this.#isActive || this.error) return;
    const hosts = [...this.hosts.values()].filter((host) => host.isAsked)
      .sort((a, b) => a.due - b.due);
    const busy = hosts.filter((host) => host.isBusy);
    for (const host of hosts) {
      if (busy.length >= REQUEST_COUNT_MAX || host.due > performance.now()) break;
      // Failing hosts share one request, so that their timeouts do not delay the other hosts.
      if (host.isBusy || !host.links || (host.error && busy.some((one) => one.error))) continue;
      busy.push(host);
      this.#pollHost(host);
    }
  }

  async #pollHost(host) {
    host.isBusy = true;
    try {
      const snapshot = await requestSnapshot(host);
      this.#record(host, { ...snapshot, time: performance.now() }, undefined);
    } catch (error) {
      // If weftd itself is gone, the page keeps its last data.
      if (!this.error) this.#record(host, undefined, error.message);
    }
    host.isBusy = false;
    host.due = performance.now() + 1000 * Math.max(1, this.hosts.size / SNAPSHOTS_PER_SECOND);
    this.#pollDueHosts();
    this.onChange();
  }

  #record(host, snapshot, error) {
    if (snapshot !== host.snapshot) this.revision += 1;
    Object.assign(host, { earlier: host.snapshot, snapshot, error });
  }
}

/** Returns a counter's growth per second between a host's last two snapshots. */
export function rate({ snapshot, earlier }, counter) {
  if (!snapshot || !earlier) return undefined;
  const growth = counter(snapshot) - counter(earlier);
  return growth > 0 ? (growth * 1000) / (snapshot.time - earlier.time) : 0;
}
