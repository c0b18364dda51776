// SPDX-License-Identifier: Apache-2.0
//
// The views of containers and of services.

import { section, tinted } from "./dom.js";
import { NO_FILTERS, isSelected, searchText, searched } from "./filter.js";
import { rate } from "./poller.js";
import { link } from "./route.js";
import { table } from "./table.js";
import { amount, compareText, labelTexts } from "./values.js";

const trafficLink = (filters, text) => link({ ...NO_FILTERS, view: "", ...filters }, text);

const rateColumn = (title, key) => [title, ({ owner, attachment }) => rate(owner, (snapshot) =>
  8 * snapshot.containers.find((one) => one.attachment.mac === attachment.mac)?.[key]),
(value) => amount(value, "bit/s")];

const CONTAINER_COLUMNS = [
  ["name", (one) => one.title, (title, one) => trafficLink({ q: one.address }, title)],
  ["project", (one) => one.project],
  ["service", (one) => one.service],
  ["host", (one) => one.host],
  ["addresses", (one) => one.prefixes.join(" ")],
  rateColumn("sends", "sentBytes"),
  rateColumn("receives", "receivedBytes"),
  ["labels", (one) => labelTexts(one.labels).filter((t) => !t.startsWith("com.docker.")).join(" "),
    (text, { attachment: { state, detail } }) =>
      (state === "down" ? tinted("bad", `down: ${detail}`) : text)],
];

export function containersView({ endpoints: { containers } }) {
  const rows = searched(containers).filter(isSelected)
    .sort((a, b) => compareText(a.group, b.group) || compareText(a.title, b.title));
  return section("Containers", `${rows.length} of ${containers.length}`,
    table("containers", CONTAINER_COLUMNS, rows, "No containers."));
}

const SERVICE_COLUMNS = [
  ["name", (one) => one.name, (name) => trafficLink({ q: `to:${name}` }, name)],
  ["address", (one) => one.address],
  ["ports", (one) => one.ports?.join(" ")],
  ["up", (one) => one.replicas.filter(({ state }) => state === "up").length, (up, { replicas }) =>
    tinted(up === 0 ? "bad" : up < replicas.length ? "doubtful" : "good",
      `${up} of ${replicas.length}`)],
  ["replicas", (one) => one.replicas
    .map(({ title, state }) => (state === "up" ? title : `${title} (${state})`)).join(", ")],
];

export function servicesView({ state, endpoints }) {
  const all = state.services.map((report) => {
    const { name, address, ports } = report.service;
    const replicas = report.replicas.map((r) => ({ ...endpoints.at(r.address), state: r.state }));
    const words = replicas.flatMap((one) => [one.text, one.state]);
    return { name, address, ports, replicas, text: searchText(name, address?.split("/"), words) };
  });
  const rows = searched(all).filter((one) => isSelected(one) || one.replicas.some(isSelected));
  const hasPods = endpoints.containers.some((one) => one.kind === "pod");
  return section("Services",
    [`${rows.length} of ${all.length}`, hasPods && "; `weft service ls` lists those of Kubernetes"],
    table("services", SERVICE_COLUMNS, rows, "No services."));
}
