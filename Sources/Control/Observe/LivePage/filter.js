// SPDX-License-Identifier: Apache-2.0
//
// Applies the route's search and filters.

import { route } from "./route.js";

export const NO_FILTERS = {
  q: "", project: "", host: "", verdict: "", service: "", from: "", to: "",
};

/** Joins words for searching, with a space on both sides of each. */
export const searchText = (...words) => ` ${words.flat().filter(Boolean).join(" ")} `.toLowerCase();

function parseTerm(term) {
  const [, minus, field, word] = term.match(/^(-?)(?:(from|to|port):)?(.*)$/);
  // Complete values match as a whole, so that 10.32.0.1 does not find 10.32.0.12.
  const isWhole = field === "port" || /^\d+(\.\d+){3}$|.=./.test(word);
  return word ? [{ isNegated: minus !== "", field, word: isWhole ? ` ${word} ` : word }] : [];
}

const terms = () => (route.q ?? "").toLowerCase().split(/\s+/).flatMap(parseTerm);

/** Returns the items whose `text` matches. Ignores the terms that only apply to flows. */
export function searched(items) {
  const plain = terms().filter((term) => !term.field);
  return items.filter(({ text }) => plain.every((t) => text.includes(t.word) !== t.isNegated));
}

function hasTerm(flow, { field, word }) {
  if (field === "port") return flow.outcome.portText.includes(word);
  if (field !== "to" && flow.client.text.includes(word)) return true;
  if (field === "from") return false;
  return flow.server.text.includes(word) || flow.outcome.serviceText.includes(word)
    || (!field && flow.outcome.text.includes(word));
}

/** `group` is a project, or a service as `project/name`. */
const isIn = (endpoint, group) => !group || endpoint.group === group || endpoint.project === group;

const isOnHost = (endpoint) => !route.host || endpoint.host === route.host;

export const isSelected = (endpoint) =>
  isIn(endpoint, route.project) && isIn(endpoint, route.service) && isOnHost(endpoint);

const touches = (flow, group) => isIn(flow.client, group) || isIn(flow.server, group);

export function filterFlows(flows) {
  const all = terms();
  return flows.filter((flow) => (!route.verdict || flow.outcome.verdict === route.verdict)
    && isIn(flow.client, route.from) && isIn(flow.server, route.to)
    && touches(flow, route.project) && touches(flow, route.service)
    && (isOnHost(flow.client) || isOnHost(flow.server))
    && all.every((term) => hasTerm(flow, term) !== term.isNegated));
}
