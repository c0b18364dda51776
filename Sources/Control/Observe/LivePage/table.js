// SPDX-License-Identifier: Apache-2.0
//
// A sortable table that renders one page of its rows.

import { html, tinted } from "./dom.js";
import { link, route } from "./route.js";
import { compareText } from "./values.js";

const PAGE_LENGTH = 25;

const sortKey = (id, [title]) => `${id}.${title}`;

function sorted(id, columns, rows) {
  const column = columns.find((one) => sortKey(id, one) === route.sort?.replace(/^-/, ""));
  if (!column) return rows;
  const sign = route.sort.startsWith("-") ? -1 : 1;
  const compare = (a, b) =>
    (typeof (a ?? b) === "number" ? (a ?? -1) - (b ?? -1) : compareText(a ?? "", b ?? ""));
  return [...rows].sort((a, b) => sign * compare(column[1](a), column[1](b)));
}

function heading(id, column) {
  const key = sortKey(id, column);
  const [order, sort] = route.sort === key ? ["ascending", `-${key}`]
    : route.sort === `-${key}` ? ["descending", ""] : [undefined, key];
  return html("th", { scope: "col", "aria-sort": order }, link({ sort }, column[0]));
}

/** Each column is `[title, value(row), cell(value, row)]`, where `cell` is optional. */
export function table(id, columns, rows, emptyText) {
  if (rows.length === 0) return html("p", {}, tinted("faint", emptyText));
  const [pagedID, number] = (route.page ?? "").split(".");
  const last = Math.ceil(rows.length / PAGE_LENGTH);
  const page = pagedID === id ? Math.max(1, Math.min(last, parseInt(number, 10) || 1)) : 1;
  const start = (page - 1) * PAGE_LENGTH;
  const shown = sorted(id, columns, rows).slice(start, start + PAGE_LENGTH);
  const turn = (step, text) =>
    link({ page: `${id}.${page + step}` }, text, { "data-key": `${id} ${text}` });
  return [
    html("div", { class: "scroll" }, html("table", { id },
      html("thead", {}, html("tr", {}, columns.map((column) => heading(id, column)))),
      html("tbody", {}, shown.map((row) => html("tr", {}, columns.map(([, value, cell]) =>
        html("td", {}, cell ? cell(value(row), row) : value(row)))))))),
    last > 1 && html("p", { class: "pages" },
      `${start + 1} to ${start + shown.length} of ${rows.length}`,
      page > 1 && turn(-1, "Previous"), page < last && turn(1, "Next")),
  ];
}
