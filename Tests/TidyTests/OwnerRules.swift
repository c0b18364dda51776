// SPDX-License-Identifier: Apache-2.0

import Foundation

enum OwnerRules {
  private static let exempt = ["Sources/Shared/Inet/Owner.swift"]

  /// Taking an owner's text apart, comparing its length with that of an ID, and spelling one.
  private static let mistakes: String = [
    #"(\b(holder|owner)|(entry|record|\$0)\.container)\??(\.description|\.utf8)?\."#
      + #"(hasPrefix|hasSuffix|starts|split|prefix \{|trimmingPrefix|count [=!]=)"#,
    #"(hasPrefix\(|starts\(with: )(AddressOwnerReport|Owner)\b"#,
    #"isIdentifier\((\S+\.)?(holder|owner)\b"#,
    #""(weft:expose"|weave:ex(pose|tern)"|weft:service:|/reserved/|netns-")"#,
    #""(docker|swarm|cni|station) ("|\\\((?!DockerContext))"#,
  ].joined(separator: "|")

  static let spellingsStayInOneType: Rule = { file in
    guard file.path.hasPrefix("Sources/"), !exempt.contains(where: { file.path.hasPrefix($0) }),
      let text = file.text
    else { return [] }
    return SeedRules.findings(of: mistakes, in: text, file, "use a case or a property of Owner")
  }
}
