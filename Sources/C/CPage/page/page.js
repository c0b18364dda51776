// SPDX-License-Identifier: Apache-2.0
//
// Polls weftd every second and renders its state. Untrusted names are inserted only as text nodes
// or attributes, never parsed as markup.
"use strict";

const SVG = "http://www.w3.org/2000/svg";
/** The largest host count for which all links are drawn and local links are labelled. */
const SMALL_MESH = 10;
/** The maximum number of clients, and of servers, in the diagram. */
const TALKER_COUNT = 14;
const GRAVITY = { bad: 0, doubtful: 1, good: 2 };

/** Previously seen hosts by name, so that disconnected hosts stay visible. */
const known = new Map();
/** Previously seen links between other hosts. */
const between = new Map();
/** The state from the previous poll. */
let earlier = null;

// --- DOM and formatting helpers ------------------------------------------------------------------

function fill(node, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  node.append(...children);
  return node;
}

const html = (tag, attributes, ...rest) => fill(document.createElement(tag), attributes, rest);
const svg = (tag, attributes, ...rest) =>
  fill(document.createElementNS(SVG, tag), attributes, rest);

/** Updates only changed content, to preserve selections and tooltips. */
function show(id, ...children) {
  const old = document.getElementById(id);
  const next = fill(old.cloneNode(), {}, children);
  if (!next.isEqualNode(old)) old.replaceChildren(...next.childNodes);
}

/** Each cell is a string, optionally paired with a CSS class. */
function table(id, titles, rows, otherwise) {
  const cell = (one) => {
    const [text, tint] = Array.isArray(one) ? one : [one, ""];
    return html("td", { class: tint, title: text }, `${text}`);
  };
  if (rows.length === 0) return show(id, html("tr", {}, html("th", {}, otherwise)));
  show(id, html("tr", {}, ...titles.map((title) => html("th", {}, title))),
    ...rows.map((row) => html("tr", {}, ...row.map(cell))));
}

function amount(value, unit) {
  const step = Math.max(0, Math.min(4, Math.floor(Math.log10(value) / 3)));
  const scaled = value / 1000 ** step;
  const digits = step > 0 && scaled < 100 ? scaled.toFixed(1) : Math.round(scaled);
  return `${digits} ${["", "k", "M", "G", "T"][step]}${unit}`.trim();
}

function duration(seconds) {
  const [length, unit] = [[86400, "d"], [3600, "h"], [60, "min"]]
    .find(([length]) => seconds >= 2 * length) ?? [1, "s"];
  return `${Math.floor(seconds / length)} ${unit}`;
}

const cut = (text, length) => (text.length > length ? `${text.slice(0, length - 1)}…` : text);
const sum = (values) => values.reduce((all, one) => all + one, 0);

/** Returns a counter's rate per second since the previous poll. */
function rate(state, counter) {
  if (!earlier) return 0;
  const growth = counter(state) - counter(earlier);
  return growth > 0 ? (growth * 1000) / (state.time - earlier.time) : 0;
}

// --- The mesh ------------------------------------------------------------------------------------

/** Summarises the link to a peer across all connections with it. */
function describe(connections) {
  const link = connections.find((one) => one.state === "established")
    ?? connections.find((one) => one.via) ?? connections[0];
  if (!link) return { state: "gone", tint: "bad", remark: "no host has a connection with it" };
  const state = link.silent ? "silent" : link.via ? "relayed" : link.state;
  const remarks = {
    silent: "its heartbeats have ceased",
    pending: "no frames pass: open the mesh's UDP ports in the firewalls between the two",
    relayed: `through ${link.via?.nickname}${link.problem ? `; ${link.problem}` : ""}`,
  };
  const isUp = link.state === "established";
  return {
    state,
    tint: state === "established" ? "good"
      : ["pending", "relayed", "restarting", "connecting"].includes(state) ? "doubtful" : "bad",
    overlay: isUp ? link.overlay : undefined,
    cipher: isUp ? link.security?.suite ?? (link.encrypted ? "encrypted" : "in clear") : undefined,
    carrier: isUp ? (link.underlay === "kernel" ? "kernel" : "workers") : undefined,
    remark: remarks[state] ?? (link.problem || link.overlay_reason),
  };
}

/** Returns the other hosts and their links, sorted by name. */
function peersOf(state) {
  const own = state.hosts[0]?.name;
  for (const host of state.hosts.slice(1)) known.set(host.name, host.nickname || host.name);
  const connections = new Map([...known.keys()].map((name) => [name, []]));
  for (const one of state.connections) {
    const name = one.peer?.name ?? one.address;
    if (name !== own) connections.set(name, [...(connections.get(name) ?? []), one]);
  }
  return [...connections]
    .map(([name, all]) => ({ name, title: known.get(name) ?? name, link: describe(all) }))
    .sort((left, right) => left.title.localeCompare(right.title, "en", { numeric: true }));
}

/** Returns all links seen between other hosts, and whether each is still established. */
function otherLinks(state) {
  const present = new Set(state.hosts.map((host) => host.name));
  for (const [key, link] of between) {
    link.count = 0;
    if (!link.ends.every((name) => present.has(name))) between.delete(key);
  }
  for (const host of state.hosts.slice(1)) {
    for (const index of host.links.filter((index) => index > 0)) {
      const ends = [host.name, state.hosts[index].name].sort();
      const link = between.get(`${ends}`) ?? { ends, count: 0 };
      link.count += 1;
      between.set(`${ends}`, link);
    }
  }
  return [...between.values()].map(({ ends, count }) => ({ ends, isUp: count === 2 }));
}

function label(peer, { x, y, angle }, count) {
  const [isLeft, isSmall] = [Math.cos(angle) < -0.01, count < SMALL_MESH];
  const size = isSmall ? 14 : Math.max(7, Math.min(12, 950 / count));
  const place = isSmall
    ? { x, y: y + (Math.sin(angle) < 0.01 ? -22 : 24), "text-anchor": "middle" }
    : {
      x: x + (isLeft ? -8 : 8), y, "text-anchor": isLeft ? "end" : "start",
      transform: `rotate(${(angle * 180) / Math.PI + (isLeft ? 180 : 0)} ${x} ${y})`,
    };
  return svg("text", { ...place, "font-size": size, class: peer.link.tint },
    cut(peer.title, isSmall ? 22 : 11));
}

function drawMesh(state, peers) {
  const isSmall = peers.length < SMALL_MESH;
  const [width, height] = isSmall ? [240, 178] : [162, 162];
  const places = new Map(peers.map((peer, index) => {
    const angle = (2 * Math.PI * (index + (isSmall ? 0.5 : 0))) / peers.length - Math.PI / 2;
    const [x, y] = [320 + width * Math.cos(angle), 220 + height * Math.sin(angle)];
    return [peer.name, { x, y, angle }];
  }));
  const others = otherLinks(state);
  const lines = others.filter((link) => isSmall || !link.isUp).slice(0, 300).map((link) => {
    const [from, to] = link.ends.map((name) => places.get(name));
    // Curve the links so that none crosses the local host.
    const [x, y] = [(from.x + to.x) / 2, (from.y + to.y) / 2];
    const bend = Math.hypot(x - 320, y - 220) < 40 ? 0.22 : 0;
    const middle = `${x + (to.y - from.y) * bend} ${y - (to.x - from.x) * bend}`;
    return svg("path", {
      d: `M${from.x} ${from.y}Q${middle} ${to.x} ${to.y}`, "stroke-width": 1.5,
      class: link.isUp ? "other" : "bad",
    }, svg("title", {}, link.ends.map((name) => known.get(name)).join(" – ")));
  });
  const marks = [];
  for (const peer of peers) {
    const [place, link] = [places.get(peer.name), peer.link];
    const words = [link.state === "established" ? "" : link.state, link.overlay, link.cipher];
    const caption = words.filter(Boolean).join(", ");
    lines.push(svg("path", {
      d: `M320 220L${place.x} ${place.y}`, "data-peer": peer.title, "data-state": link.state,
      class: `${link.tint}${link.overlay === "sleeve" ? " dashed" : ""}`,
      "stroke-width": isSmall || link.tint !== "good" ? 2.5 : 0.8,
    }, svg("title", {}, `${peer.title}: ${caption}`)));
    const radius = isSmall ? 11 : Math.max(3, Math.min(8, 480 / peers.length));
    marks.push(
      svg("circle", { cx: place.x, cy: place.y, r: radius, class: link.tint },
        svg("title", {}, `${peer.title}: ${caption}`)),
      label(peer, place, peers.length));
    if (!isSmall) continue;
    marks.push(svg("text", {
      x: 320 + (place.x - 320) * 0.58, y: 220 + (place.y - 220) * 0.58, "text-anchor": "middle",
      "font-size": 12, class: `remark ${link.tint}`,
    }, caption));
  }
  show("mesh", ...lines, ...marks, svg("circle", { cx: 320, cy: 220, r: 14, class: "own" }),
    svg("text", { x: 320, y: 248, "text-anchor": "middle", "font-size": 14, class: "own" },
      cut(hostName(state), 22)));
  const upCount = others.filter((link) => link.isUp).length;
  const downText = others.length > upCount ? `, ${others.length - upCount} down` : "";
  show("mesh-note", state.hosts.length === 0 ? "this host is in none"
    : `${peers.length + 1} hosts; between the others ${upCount} links are up${downText}`);
  const worstFirst = [...peers].sort((a, b) => GRAVITY[a.link.tint] - GRAVITY[b.link.tint]);
  table("links", ["peer", "state", "overlay", "encryption", "carried by", ""],
    worstFirst.map(({ title, link }) => [
      title, [link.state, link.tint], link.overlay ?? "", link.cipher ?? "", link.carrier ?? "",
      link.tint === "good" && link.overlay !== "sleeve" ? "" : link.remark,
    ]), "no peers");
}

// --- Flows ---------------------------------------------------------------------------------------

const partyName = (party) =>
  `${party.kind === "host" ? "host " : ""}${party.name ?? party.address}`;
const portName = (flow) => (flow.server_port ? `${flow.server_port}/` : "") + flow.protocol;

function tintOf(flow) {
  if (flow.verdict === "refused" || flow.verdict === "dropped") return "bad";
  const hasFailed = flow.state !== "open" && flow.protocol !== "udp";
  return flow.verdict !== "forwarded" || hasFailed ? "doubtful" : "good";
}

function drawTalk(page) {
  const flows = [...page.flows].sort((a, b) => GRAVITY[tintOf(a)] - GRAVITY[tintOf(b)]);
  const [clients, servers, edges] = [new Map(), new Map(), new Map()];
  for (const flow of flows) {
    const client = partyName(flow.client);
    const server = flow.service?.name
      ? `service ${flow.service.name}  ${flow.service.port}/${flow.protocol}`
      : `${cut(partyName(flow.server), 18)}  ${portName(flow)}`;
    const fits = (all, name) => all.has(name) || all.size < TALKER_COUNT;
    if (!fits(clients, client) || !fits(servers, server)) continue;
    clients.set(client, flow.client.local);
    servers.set(server, flow.server.local && !flow.service);
    const key = JSON.stringify([client, server, tintOf(flow)]);
    edges.set(key, (edges.get(key) ?? 0) + flow.connections);
  }
  const heights = (all) => new Map([...all.keys()].sort()
    .map((name, index) => [name, 10 + (420 * (index + 0.5)) / all.size]));
  const [left, right] = [heights(clients), heights(servers)];
  const curves = [...edges].reverse().map(([key, count]) => {
    const [client, server, tint] = JSON.parse(key);
    // Offset the lines so that allowed and denied flows appear side by side.
    const shift = (GRAVITY[tint] - 2) * 3;
    const [from, to] = [left.get(client) + shift, right.get(server) + shift];
    return svg("path", {
      d: `M170 ${from}C300 ${from} 290 ${to} 420 ${to}`, class: tint,
      "stroke-width": 1.5 + Math.min(4, Math.log10(count)),
    }, svg("title", {}, `${client} to ${server}: ${count}`));
  });
  const column = (all, places, x, side) => [...places].flatMap(([name, y]) => [
    svg("circle", { cx: x, cy: y, r: 7, class: all.get(name) ? "own" : "" }),
    svg("text", { x: x + 13 * side, y, "font-size": 13, "text-anchor": side < 0 ? "end" : "start" },
      cut(name, side < 0 ? 22 : 30)),
  ]);
  show("talk", ...curves, ...column(clients, left, 170, -1), ...column(servers, right, 420, 1));
  const missing = page.lost + page.missed;
  show("talk-note", page.recording_seconds === undefined ? "flows cannot be recorded"
    : `connections of this host in the last ${duration(page.recording_seconds)}`
      + (missing > 0 ? `; ${missing} are missing` : ""));
  table("flows", ["client", "server", "port", "count", "bytes", "verdict", "rule or reason"],
    flows.map((flow) => [
      partyName(flow.client), partyName(flow.server), portName(flow), flow.connections,
      amount(flow.sent.bytes + flow.received.bytes, "B"),
      [flow.verdict === "forwarded" && flow.state !== "open" ? flow.state : flow.verdict,
        tintOf(flow)],
      flow.rule ?? flow.drop_reason ?? "",
    ]), "none yet");
}

// --- The rest ------------------------------------------------------------------------------------

const hostName = (state) => state.hosts[0]?.nickname || state.status.host_name;

function drawFigures(state, peers) {
  const ports = (key) => (one) => sum(one.status.ports.map((port) => port[key]));
  const upCount = peers.filter((peer) => peer.link.tint === "good").length;
  const drops = rate(state, (one) => one.status.frames.dropped);
  const frames = rate(state, (one) => one.status.frames.received);
  const carried = rate(state, (one) => one.status.fast_path?.carried ?? 0);
  const share = Math.min(100, Math.round((100 * carried) / frames));
  show("figures", ...[
    ["links up", `${upCount} of ${peers.length}`, upCount < peers.length ? "bad" : ""],
    ["containers", `${state.containers.length}`],
    ["traffic", amount(8 * rate(state, ports("received_bytes")), "bit/s")],
    ["frames a second", amount(frames, "")],
    ["carried by the kernel", frames > 0 ? `${share} %` : "–"],
    ["drops a second", amount(drops, ""), drops > 0 ? "doubtful" : ""],
  ].map(([title, text, tint]) =>
    html("div", {}, html("dt", {}, title), html("dd", { class: tint ?? "" }, text))));
}

function drawTables(state) {
  const bits = (name, key) => amount(8 * rate(state, (one) =>
    one.status.ports.find((port) => port.interface === name)?.[key] ?? NaN), "bit/s");
  table("containers", ["name", "addresses", "sends", "receives", "labels"],
    state.containers.map(({ title, attachment }) => [
      [title, attachment.state === "down" ? "bad" : ""], attachment.addresses.join(" "),
      bits(attachment.host_interface, "received_bytes"),
      bits(attachment.host_interface, "sent_bytes"),
      attachment.state === "down" ? [attachment.detail, "bad"]
        : Object.entries(attachment.labels ?? {}).map((pair) => pair.join("=")).join(" "),
    ]), "none");
  table("services", ["name", "address", "ports", "replicas"],
    state.services.map(({ service, replicas }) => {
      const others = replicas.filter((one) => one.state !== "up");
      const upCount = replicas.length - others.length;
      const words = [`${upCount} up`, ...others.map((one) => `${one.address} ${one.state}`)];
      return [service.name, service.address, (service.ports ?? []).join(" "),
        [words.join(", "), upCount === 0 ? "bad" : others.length > 0 ? "doubtful" : "good"]];
    }), state.status.cluster?.kubernetes ? "`weft service ls` has those of Kubernetes" : "none");
  const dropped = (reason) => (one) => one.status.drops.find((d) => d.reason === reason)?.frames;
  table("drops", ["frames", "a second", "reason", "what happened"],
    state.status.drops.filter((drop) => drop.frames > 0).sort((a, b) => b.frames - a.frames)
      .map((drop) => [drop.frames, amount(rate(state, dropped(drop.reason)), ""), drop.reason,
        drop.sentence]), "none");
}

function draw(state) {
  const peers = peersOf(state);
  document.title = `Weft on ${hostName(state)}`;
  show("host", hostName(state));
  show("about", `version ${state.status.version}, up ${duration(state.status.uptime_seconds)}`);
  show("problems", ...state.status.problems.map((problem) => html("li", {}, problem)));
  drawFigures(state, peers);
  drawMesh(state, peers);
  drawTalk(state.flows);
  drawTables(state);
  earlier = state;
}

/** Moves the token from the URL, where it is visible, to the tab's storage. */
function token() {
  const given = new URLSearchParams(location.hash.slice(1)).get("token");
  if (given) {
    sessionStorage.setItem("token", given);
    history.replaceState(null, "", location.pathname);
  }
  return sessionStorage.getItem("token") ?? "";
}

async function refresh() {
  let trouble = "weftd does not answer";
  const answer = await fetch("state", {
    headers: { Authorization: `Bearer ${token()}` }, signal: AbortSignal.timeout(5000),
  }).catch(() => null);
  if (answer?.status === 401) trouble = "open the address that `weft ui` prints now";
  const state = answer?.ok ? await answer.json().catch(() => null) : null;
  document.body.classList.toggle("stale", !state);
  show("live", state ? "live" : trouble);
  if (state) draw({ ...state, time: performance.now() });
}

(async () => {
  for (;;) {
    const pause = new Promise((resolve) => setTimeout(resolve, 1000));
    // Skip polling while the tab is hidden, so that weftd can stop recording.
    if (!document.hidden) await refresh().catch(console.error);
    await pause;
  }
})();
