// SPDX-License-Identifier: Apache-2.0

/// A plot that is 420 units wide.
protocol Chart {
  var title: String { get }
  /// A figure for the report's page.
  var markup: HTMLFragment { get }
  /// A standalone SVG document, for light and dark themes.
  var svg: String { get }
}

extension Chart {
  /// Puts the title and a background around `content`.
  func document(_ content: [HTMLFragment], height contentHeight: Double) -> String {
    let height: Double = contentHeight + 48
    let picture: HTMLFragment = """
      <svg xmlns="http://www.w3.org/2000/svg" viewBox="-12 -36 444 \(height)" \
      width="560" role="img">
      <title>\(title)</title>
      <style>\(markup: PageStyle.colours)
      \(markup: PageStyle.curves)
      svg { font: 12px system-ui, sans-serif }</style>
      <rect x="-12" y="-36" width="444" height="\(height)" rx="8" style="fill: var(--card)"/>
      <text y="-14"
      style="fill: var(--ink); font-weight: 600">\(title)</text>
      \(markup: content)
      </svg>

      """
    return picture.source
  }
}
