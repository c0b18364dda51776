// SPDX-License-Identifier: Apache-2.0

import CPage

/// The embedded static files of the web UI.
///
/// Sound: each file is a NUL-terminated C constant.
package enum WebUIAssets {
  /// The media type and contents of each file, by URL path.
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
