// SPDX-License-Identifier: Apache-2.0
//
// Builds and updates elements. Text becomes text nodes or attribute values, never markup.

function fill(node, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== undefined) node.setAttribute(name, value);
  }
  node.append(...children.flat(Infinity).filter((child) => child || child === 0));
  return node;
}

export const byID = (id) => document.getElementById(id);
export const html = (tag, attributes, ...rest) =>
  fill(document.createElement(tag), attributes, rest);
export const svg = (tag, attributes, ...rest) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, rest);

export const tinted = (tint, text) => html("span", { class: tint }, text);
export const section = (title, note, ...content) =>
  html("section", {}, html("h2", {}, title, " ", html("small", {}, note)), content);
export const legend = (texts) =>
  html("p", { class: "key" }, Object.entries(texts).map(([tint, text]) => tinted(tint, text)));

function patch(old, next) {
  if (old.isEqualNode(next)) return;
  if (old.nodeName !== next.nodeName || old instanceof Text) return old.replaceWith(next);
  for (const name of old.getAttributeNames()) {
    // `open` is set by the user.
    if (!next.hasAttribute(name) && name !== "open") old.removeAttribute(name);
  }
  for (const name of next.getAttributeNames()) {
    const value = next.getAttribute(name);
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  const [present, wanted] = [[...old.childNodes], [...next.childNodes]];
  present.forEach((child, index) => (wanted[index] ? patch(child, wanted[index]) : child.remove()));
  old.append(...wanted.slice(present.length));
}

export function focusKey(key, options) {
  document.querySelector(`[data-key="${CSS.escape(key)}"]`)?.focus(options);
}

/**
 * Sets an element's content in place, which preserves selections and scroll positions. The focus
 * follows the `data-key` of an element that moves.
 */
export function show(id, ...children) {
  const key = document.activeElement?.dataset.key;
  patch(byID(id), fill(byID(id).cloneNode(), {}, children));
  if (key && document.activeElement?.dataset.key !== key) focusKey(key, { preventScroll: true });
}
