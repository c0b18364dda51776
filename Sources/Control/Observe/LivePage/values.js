// SPDX-License-Identifier: Apache-2.0
//
// Formatting, ordering and grouping of plain values.

/** The order of the CSS classes that mark a state, worst first. */
export const SEVERITY = { bad: 0, doubtful: 1, faint: 2, good: 3 };

export function amount(value, unit = "") {
  if (value === undefined) return "";
  const step = Math.max(0, Math.min(4, Math.floor(Math.log10(value) / 3)));
  const scaled = value / 1000 ** step;
  const digits = step > 0 && scaled < 100 ? scaled.toFixed(1) : Math.round(scaled);
  return `${digits} ${["", "k", "M", "G", "T"][step]}${unit}`.trim();
}

export function duration(seconds) {
  if (seconds === undefined) return "";
  const [length, unit] = [[86400, "d"], [3600, "h"], [60, "min"]]
    .find(([length]) => seconds >= 2 * length) ?? [1, "s"];
  return `${Math.floor(Math.max(0, seconds) / length)} ${unit}`;
}

export const counted = (count, noun, plural = `${noun}s`) =>
  `${count} ${count === 1 ? noun : plural}`;
export const cut = (text, length) =>
  (text.length > length ? `${text.slice(0, length - 1)}…` : text);
export const joined = (parts, separator = ", ") => parts.filter(Boolean).join(separator);
export const labelTexts = (labels) => Object.entries(labels).map((pair) => pair.join("="));
export const sum = (values) => values.reduce((all, one) => all + one, 0);

/** Orders `web-2` before `web-10`. */
export const compareText = new Intl.Collator("en", { numeric: true }).compare;

/** Returns a map's value for a key, after inserting `make()` if there is none. */
export function entry(map, key, make) {
  let value = map.get(key);
  if (value === undefined) map.set(key, value = make());
  return value;
}
