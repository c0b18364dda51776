// SPDX-License-Identifier: Apache-2.0

import CPage

/// The embedded static files of the web UI.
///
/// Sound: indices are below the count, and each name and file is a NUL-terminated C constant.
package enum WebUIAssets {
  /// The media type and contents of each file, by URL path.
  package static var all: [String: (type: String, text: String)] {
    var files: [String: (type: String, text: String)] = [:]
    for index in 0..<cpage_count() {
      let name = unsafe String(cString: cpage_name(index))
      let text = unsafe String(cString: cpage_text(index))
      if name == "index.html" {
        files["/"] = ("text/html", text)
      } else {
        files["/\(name)"] = (name.hasSuffix(".css") ? "text/css" : "text/javascript", text)
      }
    }
    return files
  }
}
