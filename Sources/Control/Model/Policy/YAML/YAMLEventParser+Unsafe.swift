// SPDX-License-Identifier: Apache-2.0

internal import CYAML

/// A wrapper around libyaml's event parser.
///
/// Proof of safety: the value owns the parser and its input, whose addresses are stable until
/// deinit. The read callback never exceeds libyaml's buffer size. An event's strings are copied
/// before it is deleted, and only the union member for its type is read.
@safe
struct YAMLEventParser: ~Copyable {
  private typealias Input = ArraySlice<UInt8>

  private let parser: UnsafeMutablePointer<yaml_parser_t>
  private let input: UnsafeMutablePointer<Input>
  /// The position in the file at which `input` starts.
  private let origin: YAMLPosition

  /// Parses UTF-8 text that starts at position `origin` in its file.
  init(_ text: ArraySlice<UInt8>, at origin: YAMLPosition) {
    self.origin = origin
    unsafe parser = .allocate(capacity: 1)
    unsafe input = .allocate(capacity: 1)
    unsafe input.initialize(to: text)
    let isReady: Bool = unsafe yaml_parser_initialize(parser) == 1
    precondition(isReady, "there is memory for a parser")
    unsafe yaml_parser_set_encoding(parser, YAML_UTF8_ENCODING)
    unsafe yaml_parser_set_input(
      parser,
      { data, buffer, size, count in
        guard let input = unsafe data?.assumingMemoryBound(to: Input.self) else { return 0 }
        // Feed small chunks: libyaml decodes eagerly, and this parser may read only one short
        // document.
        let piece: Input = unsafe input.pointee.prefix(min(size, 512))
        _ = unsafe UnsafeMutableBufferPointer(start: buffer, count: size).initialize(from: piece)
        unsafe input.pointee = input.pointee[piece.endIndex...]
        unsafe count?.pointee = piece.count
        return 1
      }, input)
  }

  deinit {
    unsafe yaml_parser_delete(parser)
    unsafe parser.deallocate()
    unsafe input.deinitialize(count: 1)
    unsafe input.deallocate()
  }

  /// Returns the next event. Must not be called after an error.
  mutating func next() throws(YAMLSyntaxError) -> YAMLEvent {
    var raw = unsafe yaml_event_t()
    guard unsafe yaml_parser_parse(parser, &raw) == 1 else {
      throw unsafe YAMLSyntaxError(
        problem: parser.pointee.problem.map { unsafe String(cString: $0) } ?? "out of memory",
        position: position(parser.pointee.problem_mark),
        context: parser.pointee.context.map { unsafe String(cString: $0) } ?? "",
        contextPlace: position(parser.pointee.context_mark))
    }
    defer { unsafe yaml_event_delete(&raw) }
    var event = YAMLEvent(kind: .streamEnd, position: position(unsafe raw.start_mark))
    switch unsafe raw.type {
    case YAML_STREAM_START_EVENT, YAML_DOCUMENT_START_EVENT: event.kind = .beginning
    case YAML_DOCUMENT_END_EVENT: event.kind = .documentEnd
    case YAML_SEQUENCE_END_EVENT, YAML_MAPPING_END_EVENT: event.kind = .end
    case YAML_ALIAS_EVENT: event.kind = .alias(unsafe Self.text(raw.data.alias.anchor) ?? "")
    case YAML_SCALAR_EVENT:
      let scalar = unsafe raw.data.scalar
      let bytes = unsafe UnsafeBufferPointer(start: scalar.value, count: scalar.length)
      event.kind = unsafe .scalar(
        String(decoding: bytes, as: UTF8.self), isPlain: scalar.style == YAML_PLAIN_SCALAR_STYLE)
      (event.anchor, event.tag) = unsafe (Self.text(scalar.anchor), Self.text(scalar.tag))
    case YAML_SEQUENCE_START_EVENT:
      let list = unsafe raw.data.sequence_start
      event.kind = unsafe .list(isFlow: list.style == YAML_FLOW_SEQUENCE_STYLE)
      (event.anchor, event.tag) = unsafe (Self.text(list.anchor), Self.text(list.tag))
    case YAML_MAPPING_START_EVENT:
      let mapping = unsafe raw.data.mapping_start
      event.kind = unsafe .mapping(isFlow: mapping.style == YAML_FLOW_MAPPING_STYLE)
      (event.anchor, event.tag) = unsafe (Self.text(mapping.anchor), Self.text(mapping.tag))
    default: break
    }
    return event
  }

  private func position(_ mark: yaml_mark_t) -> YAMLPosition {
    YAMLPosition(
      line: origin.line + mark.line, column: mark.column + (mark.line == 0 ? origin.column : 1))
  }

  private static func text(_ start: UnsafeMutablePointer<UInt8>?) -> String? {
    unsafe start.map { unsafe String(cString: $0) }
  }
}
