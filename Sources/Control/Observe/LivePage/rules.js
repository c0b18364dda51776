// SPDX-License-Identifier: Apache-2.0
//
// Finds the policy or label behind a rule's name, and writes the line that would admit a flow.
//
// A `check` is one end's decision: `{direction, rule, admits, subject, peer, port, transport}`.

import { COMPOSE_SERVICE, roleOf } from "./endpoints.js";

const LABEL_KEYS = { ingress: "weft.allow", egress: "weft.egress" };
const PEER_KEYS = { ingress: "from", egress: "to" };

/** Formats a value in YAML's flow style. */
function yaml(value) {
  if (Array.isArray(value)) return `[${value.map(yaml).join(", ")}]`;
  if (value instanceof Object) {
    const pairs = Object.entries(value).filter(([, one]) => one !== undefined);
    return `{${pairs.map((pair) => pair.map(yaml).join(": ")).join(", ")}}`;
  }
  const isPlain = /^(?!(y|n|yes|no|on|off|true|false|null)$)[a-z][\w./-]*$/i.test(value);
  return isPlain ? value : JSON.stringify(value);
}

function contains(subnet, address) {
  const [network, length] = subnet.split("/");
  const block = (text) =>
    Math.floor(text.split(".").reduce((all, byte) => all * 256 + +byte, 0) / 2 ** (32 - length));
  return block(network) === block(address);
}

const namespaceOf = (policy) => policy.metadata.namespace ?? "default";
const fullName = (policy) => `${namespaceOf(policy)}/${policy.metadata.name}`;
const exactName = ({ title, names = [] }) =>
  [title, ...names].find((name) => names.includes(name) && /^[\w.-]+$/.test(name));

/** Returns the DNS name under which a container has asked for an external server. */
const domainOf = ({ kind, title }) =>
  kind === "other" && /^[\w.-]+\.[a-z][\w-]*$/.test(title) && title;

function policyPeer(peer, { policy, source }) {
  if (peer.address === "0.0.0.0" && domainOf(peer)) return { domainNames: [peer.title] };
  const [role, name] = [roleOf(peer.labels), peer.kind !== "pod" && exactName(peer)];
  const namespace = peer.kind === "pod" ? peer.project : peer.kind === "container" && "default";
  if (!namespace || !(role || name) || (source === "kubernetes" && peer.kind !== "pod")) {
    return { ipBlock: { cidr: peer.ipv6 ? `${peer.ipv6}/128` : `${peer.address}/32` } };
  }
  return {
    namespaceSelector: namespace === namespaceOf(policy) ? undefined
      : { matchLabels: { "kubernetes.io/metadata.name": namespace } },
    podSelector: !role ? { matchNames: [name] }
      : { matchLabels: Object.fromEntries(role.map((key) => [key, peer.labels[key]])) },
  };
}

function policyText({ policy }, direction) {
  const rules = policy.spec[direction] ?? [];
  return [
    `# ${fullName(policy)}`, `podSelector: ${yaml(policy.spec.podSelector ?? {})}`,
    `${direction}:${rules.length > 0 ? "" : " []"}`, ...rules.map((rule) => `- ${yaml(rule)}`),
  ].join("\n");
}

function explainPolicy({ direction, rule, peer, port, transport, isReportOnly }, reports) {
  const names = rule.split(/,? /);
  const named = reports.filter(({ policy }) => names.includes(fullName(policy)));
  const exact = named.filter(({ source }) => (source === "report-only") === Boolean(isReportOnly));
  const found = exact.length > 0 ? exact : named;
  if (found.length === 0) return null;
  // The narrowest policy opens the fewest containers.
  const [target] = [...found].sort((a, b) => a.subjects - b.subjects);
  const command = {
    kubernetes: "kubectl apply", "report-only": "weft policy apply --report-only",
    file: "weft reload",
  };
  return {
    definition: found.map((report) => policyText(report, direction)).join("\n\n"),
    instruction: `add this line to the ${direction} rules of ${fullName(target.policy)}, then run `
      + `“${command[target.source] ?? "weft policy apply"}”`,
    subjects: target.subjects,
    line: `- ${yaml({
      [PEER_KEYS[direction]]: [policyPeer(peer, target)],
      ports: port ? [{ protocol: transport.toUpperCase(), port }] : undefined,
    })}`,
  };
}

function labelEntry(peer, { port, endPort, protocol } = {}) {
  const suffix = /^(udp|sctp)$/i.test(protocol) ? `/${protocol.toLowerCase()}` : "";
  return (peer.includes(":") ? `[${peer}]` : peer)
    + (port ? `:${port}${endPort ? `-${endPort}` : ""}${suffix}` : "");
}

/** Converts the rules that describe a label back to the label's entries. */
const labelEntries = (policy, direction) => policy.spec[direction].map((rule) => {
  const { podSelector, domainNames, ipBlock } = rule[PEER_KEYS[direction]]?.[0] ?? {};
  const peer = podSelector?.matchNames[0] ?? domainNames?.[0] ?? ipBlock?.cidr ?? "*";
  return labelEntry(peer, rule.ports?.[0]);
});

function explainLabel(owner, { direction, subject, peer, port, transport }, reports) {
  // A label's policy is named OWNER@SUBNET.
  const subnetOf = ({ policy }) => policy.metadata.name.split("@")[1];
  const found = reports.filter((one) => one.source === "labels" && one.policy.spec[direction]
    && one.policy.metadata.name.startsWith(`${owner}@`)
    && contains(subnetOf(one), subject.address));
  if (found.length === 0) return null;
  const name = peer.kind === "container" && contains(subnetOf(found[0]), peer.address)
    && (peer.labels[COMPOSE_SERVICE] ?? exactName(peer));
  const other = (direction === "egress" && domainOf(peer)) || (peer.ipv6 ?? peer.address);
  const added = labelEntry(name || other, { port, protocol: transport });
  const text = (entries) =>
    `${LABEL_KEYS[direction]}: ${JSON.stringify([...new Set(entries)].join(", ") || "none")}`;
  // Replicas have different labels while they are being replaced.
  const variants = found.map(({ policy }) => labelEntries(policy, direction));
  return {
    definition: variants.map(text).join("\n"), line: text([...variants[0], added]),
    instruction: `give ${owner} this label, then recreate its containers`,
  };
}

/** Returns `{definition, instruction, line, subjects}`, or null for a built-in rule. */
export function explain(check, reports) {
  if (check.rule.startsWith("grant of ")) return null;
  const owner = check.rule.match(/label weft\.(?:allow|egress) of ([\w.-]+)/)?.[1];
  return owner ? explainLabel(owner, check, reports) : explainPolicy(check, reports);
}
