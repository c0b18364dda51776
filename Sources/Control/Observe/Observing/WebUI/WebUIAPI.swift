// SPDX-License-Identifier: Apache-2.0

package import APICore
package import FoundationEssentials

extension API {
  package static let pageSnapshot = APIRequest<Void, Data>(
    .get, "/ui/snapshot", input: .empty, output: .bytes("application/json"),
    summary: "Returns this host's part of the live page, in an internal format. Records flows.")
}
