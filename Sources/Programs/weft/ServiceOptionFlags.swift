// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ServiceAPI

/// A flag for each of `BalancedService.options`. ArgumentParser finds flags by reflection, and
/// fills them by decoding.
struct ServiceOptionFlags: ParsableArguments, CustomReflectable {
  private struct Key: CodingKey {
    let stringValue: String
    var intValue: Int? { nil }

    init(stringValue: String) { self.stringValue = stringValue }
    init?(intValue: Int) { nil }
  }

  /// The options on the command line, with their values.
  private(set) var given: [(option: ServiceOption, text: String)] = []

  init() {}

  var customMirror: Mirror {
    Mirror(self, children: BalancedService.options.map { (label: $0.name, value: Self.flag($0)) })
  }

  private static func flag(_ option: ServiceOption) -> Any {
    func help(_ values: String) -> ArgumentHelp {
      "\(option.help.dropLast()): \(values) (default: \(option.defaultValue))."
    }
    return switch option.syntax {
    case .flag: Flag<Bool?>(inversion: .prefixedNo, help: "\(option.help)")
    case .number: Option<UInt16?>(help: help(option.accepted))
    case .choice: Option<String?>(help: help(option.accepted))
    case .text(let forms, _): Option<String?>(help: help(forms.joined(separator: ", ")))
    }
  }

  init(from decoder: any Decoder) throws {
    let values = try decoder.container(keyedBy: Key.self)
    for option in BalancedService.options {
      let key = Key(stringValue: option.name)
      let value: (any CustomStringConvertible)? =
        switch option.syntax {
        case .flag: try values.decode(Flag<Bool?>.self, forKey: key).wrappedValue
        case .number: try values.decode(Option<UInt16?>.self, forKey: key).wrappedValue
        case .choice, .text: try values.decode(Option<String?>.self, forKey: key).wrappedValue
        }
      if let value { given.append((option, value.description)) }
    }
  }
}
