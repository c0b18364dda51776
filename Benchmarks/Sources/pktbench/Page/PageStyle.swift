// SPDX-License-Identifier: Apache-2.0

import Glibc

/// The report's CSS, with light and dark themes and a colour-blind-safe palette.
enum PageStyle {
  /// Returns a ratio's position, in percent, on a logarithmic scale from ¼ to 8.
  static func place(of ratio: Double) -> Double { min(100, max(0, 20 * (log2(ratio) + 2))) }

  static let colours: HTMLFragment = """
    :root { color-scheme: light dark; --page: #f6f7f9; --card: #fff; --ink: #1b2230;
      --dim: #5b6577; --line: #dde1e8; --ours: #1c64d8; --other: #c85a0a; --third: #7d8798;
      --fourth: #b0558c }
    @media (prefers-color-scheme: dark) { :root { --page: #10141b; --card: #1a202b; --ink: #e6eaf1;
      --dim: #98a3b6; --line: #303949; --ours: #62a2ff; --other: #ff9d4d; --third: #8691a3;
      --fourth: #e59ac4 } }
    """

  static let curves: HTMLFragment = """
    text { fill: var(--dim) } .grid { stroke: var(--line) }
    .ours { --curve: var(--ours) } .theirs0 { --curve: var(--other) }
    .theirs1 { --curve: var(--third) } .theirs2 { --curve: var(--fourth) }
    .theirs3 { --curve: var(--ink) }
    circle { fill: var(--curve) }
    polyline { fill: none; stroke: var(--curve); stroke-width: 2 }
    .dashed polyline { stroke-dasharray: 5 4 }
    """

  static let sheet: HTMLFragment = """
    \(markup: colours)
    \(markup: curves)
    body { margin: 0; background: var(--page); color: var(--ink);
      font: 15px/1.4 system-ui, sans-serif; font-variant-numeric: tabular-nums }
    main { max-width: 1120px; margin: auto; padding: 20px 16px 48px; overflow-wrap: anywhere }
    h1 { font-size: 1.7em; line-height: 1.2; margin: 0 } h2 { margin: 32px 0 12px }
    h3 { font-size: 1em; margin: 0 0 8px } p { margin: 6px 0 12px }
    .dim, small, .head, figcaption { color: var(--dim); font-size: 13px; font-weight: 400 }
    .warning { border-left: 4px solid var(--other); background: var(--card); padding: 6px 12px }
    .card { background: var(--card); border: 1px solid var(--line); border-radius: 10px;
      padding: 12px 16px; margin: 0 }
    .cards { display: grid; gap: 16px;
      grid-template-columns: repeat(auto-fill, minmax(min(330px, 100%), 1fr)) }
    .row { display: grid; gap: 0 16px; align-items: center; padding: 5px 0;
      grid-template-columns: minmax(0, 2fr) minmax(0, 1fr) 104px 160px 80px }
    .row + .row { border-top: 1px solid var(--line) }
    .row > :nth-child(n+4) { text-align: right } .figures, .cores { font-size: 13px }
    .track, .scale { position: relative; height: 18px } .track i { position: absolute }
    .scale span { position: absolute; transform: translateX(-50%); white-space: nowrap }
    .even { top: -7px; bottom: -7px; border-left: 1px solid var(--dim) }
    .bar { top: 2px; bottom: 2px; min-width: 2px; border-radius: 2px; background: var(--ours) }
    .slower .bar { background: var(--other) }
    .level .bar, .inconclusive .bar { background: var(--third) }
    .spread { top: 8px; height: 2px; background: var(--ink) }
    .stages { display: grid; grid-template-columns: auto 1fr auto; gap: 8px 10px;
      align-items: center }
    svg { width: 100%; font-size: 13px } .key { margin-right: 12px; display: inline-block }
    .key::before { content: ""; display: inline-block; width: 18px; margin: 0 5px 3px 0;
      border-top: 2px solid var(--curve) }
    .key.dashed::before { border-top-style: dashed }
    .wide { overflow-x: auto } table { border-collapse: collapse; width: 100%; font-size: 13px }
    th, td { text-align: left; padding: 4px 12px 4px 0; white-space: nowrap }
    td { border-top: 1px solid var(--line) }
    @media (max-width: 760px) {
      .row { grid-template-columns: minmax(0, 1fr) 116px; row-gap: 3px }
      .what { grid-column: 1 / -1 } .row > .figures { text-align: left }
      .row b { text-align: right }
      .head > :not(.scale) { display: none }
      .cores:not(:empty)::after { content: " cores" } .cores { white-space: nowrap }
      .even { top: 0; bottom: 0 } }
    """
}
