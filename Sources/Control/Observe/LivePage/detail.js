// SPDX-License-Identifier: Apache-2.0
//
// The selected flow: its endpoints, the deciding rules, and the lines that would admit the flow.

import { html, tinted } from "./dom.js";
import { request } from "./poller.js";
import { link, route } from "./route.js";
import { explain } from "./rules.js";
import { amount, counted, joined, labelTexts } from "./values.js";

const REFRESH_MILLISECONDS = 3000;
const HINTS = {
  rejected: "The server reset the connection: nothing listens on this port.",
  unanswered: "The server has not replied.",
};

const addressOf = (endpoint) => endpoint.ipv6 ?? endpoint.address;
const paragraph = (...content) => html("p", {}, content);
const copyable = (text, style) =>
  [html("pre", { class: style }, text), html("button", { class: "copy", type: "button" }, "Copy")];
const definitions = (facts) => html("dl", {}, Object.entries(facts)
  .map(([term, value]) => value && [html("dt", {}, term), html("dd", {}, value)]));

/** Policies treat all protocols without ports like ICMP. */
const question = ({ client, server, outcome }) => ({
  from: addressOf(client), to: addressOf(server), port: outcome.port ? outcome.portName : "icmp",
});

/** Returns the decisions at both ends. A flow's own record has only the first refusal. */
function checksOf({ client, server, outcome }, results, endpoints) {
  const result = results?.find(({ verdict }) => !verdict.egress.admits || !verdict.ingress.admits)
    ?? results?.[0];
  const [address, number] = result?.to.split(":") ?? [];
  const [target, port] = result && server.kind === "service"
    ? [endpoints.at(address), Number(number)] : [server, outcome.port];
  const isReportOnly = outcome.verdict === "would-refuse";
  return [["egress", client, target], ["ingress", target, client]].flatMap(
    ([direction, subject, peer]) => {
      const isRecorded = (!result || isReportOnly) && outcome.reason.startsWith(`${direction} `);
      const decision = isRecorded ? { admits: false, rule: outcome.reason, isReportOnly }
        : result?.verdict[direction];
      if (!decision?.rule) return [];
      return { ...decision, direction, subject, peer, port, transport: outcome.transport };
    });
}

function drawCheck(check, policies) {
  const { admits, isReportOnly, subject, rule, port } = check;
  const found = explain(check, policies);
  const [tint, verb] = admits ? ["good", "Allowed"]
    : isReportOnly ? ["doubtful", "Would be refused"] : ["bad", "Refused"];
  return [
    html("h3", { class: tint }, `${verb} at ${subject.title}`), paragraph(rule),
    found && html("pre", {}, found.definition),
    found && !admits && [
      paragraph(`To admit the flow, ${found.instruction}.`,
        found.subjects > 1 && ` The policy applies to ${found.subjects} containers.`,
        !port && " The line opens all ports, because this protocol has none."),
      copyable(found.line, "remedy"),
    ],
  ];
}

function drawRules(flow, { policies, results, error }, endpoints) {
  if (!policies) return paragraph(error ?? "Loading the policies…");
  const checks = checksOf(flow, results, endpoints);
  return [
    flow.outcome.verdict === "refused" && results && checks.every((check) => check.admits)
      && !flow.outcome.reason.startsWith("grant of ")
      && html("h3", { class: "good" }, "The current policies allow this flow"),
    checks.map((check) => drawCheck(check, policies)),
  ];
}

function drawEndpoint(role, endpoint) {
  const { title, group, host, labels } = endpoint;
  return [html("h3", {}, `${role}: ${title}`), definitions({
    address: addressOf(endpoint), service: link({ service: group }, group),
    host: host && link({ view: "hosts", host, flow: "", q: "" }, host),
    labels: labelTexts(labels).sort().join(" "),
  })];
}

export class FlowDetail {
  /** The current policies, and their verdict on the flow with this `id`. */
  #lookup = {};

  constructor(onChange) { this.onChange = onChange; }

  async #refresh(flow) {
    if (this.#lookup.id !== flow.id) this.#lookup = { id: flow.id, due: 0 };
    const lookup = this.#lookup;
    if (lookup.due > performance.now()) return;
    lookup.due = Infinity;
    const [policies, results] =
      await Promise.allSettled([request("policies"), request("verdict", question(flow))]);
    Object.assign(lookup, {
      policies: policies.value, error: policies.reason?.message, results: results.value,
      due: performance.now() + REFRESH_MILLISECONDS,
    });
    this.onChange();
  }

  draw({ flows, endpoints, hosts, isLoading }) {
    if (!route.flow) return [];
    const close = link({ flow: "", page: route.page }, "Close", { class: "close" });
    const flow = flows.find(({ id }) => id === route.flow);
    if (!flow) return [close, isLoading ? "Loading…" : "No host has a record of this flow."];
    this.#refresh(flow);
    const { client, server, outcome: { verdict, tint, portName, reason, service } } = flow;
    const hint = HINTS[verdict] ?? hosts.flatMap((host) => host.snapshot?.drops ?? [])
      .find((drop) => drop.reason === reason)?.sentence;
    return [
      close, html("h2", {}, `${client.title} → ${server.title}, ${portName}`),
      definitions({
        verdict: tinted(tint, joined([verdict, reason], ": ")),
        service: service && `${service.name ?? addressOf(service)}:${service.port}`,
        traffic: `${counted(flow.connections, "connection")}, ${amount(flow.sent, "B")} sent, `
          + `${amount(flow.received, "B")} received`,
        latest: new Date(flow.time).toLocaleString(), "seen on": flow.hosts.join(", "),
      }),
      html("div", {}, hint && paragraph(hint), drawRules(flow, this.#lookup, endpoints)),
      drawEndpoint("Client", client), drawEndpoint("Server", server),
      html("h3", {}, "Check the whole path"),
      copyable(`weft why ${Object.values(question(flow)).join(" ")}`),
    ];
  }
}
