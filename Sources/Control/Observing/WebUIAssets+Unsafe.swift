// SPDX-License-Identifier: Apache-2.0

import CPage

/// The files of the live page.
///
/// Sound: each is a constant that ends with a zero.
package enum WebUIAssets {
  /// The media type and the text of each, by its path.
  package static var all: [String: (type: String, text: String)] {
    let html = unsafe String(cString: cpage_html())
    let style = unsafe String(cString: cpage_style())
    let script = unsafe String(cString: cpage_script())
    return [
      "/": ("text/html", html), "/page.css": ("text/css", style),
      "/page.js": ("text/javascript", script),
    ]
  }
}
