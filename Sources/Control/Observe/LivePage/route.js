// SPDX-License-Identifier: Apache-2.0
//
// The view, filters and selection, which are kept in the URL's fragment.

import { html } from "./dom.js";

/** The fragment's parameters as of the last `readRoute`. */
export let route = {};

/** Returns the fragment with some parameters changed, or removed by an empty value. */
export function href(changes) {
  const parameters = Object.entries({ ...route, page: "", ...changes });
  return `#${new URLSearchParams(parameters.filter(([, value]) => value))}`;
}

export const link = (changes, text, attributes = {}) =>
  html("a", { href: href(changes), ...attributes }, text);

/** Also moves the token to the tab's storage, so that URLs can be shared. */
export function readRoute() {
  const { token, ...rest } = Object.fromEntries(new URLSearchParams(location.hash.slice(1)));
  route = rest;
  if (!token) return;
  sessionStorage.setItem("token", token);
  history.replaceState(null, "", href(route));
}
