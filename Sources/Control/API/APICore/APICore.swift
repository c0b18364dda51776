// SPDX-License-Identifier: Apache-2.0

// The types that all topics of weftd's API share. Low modules import this module instead of
// `Reports`, which re-exports it, so that a changed report does not rebuild them.
//
// `APIRequest` declares a request, with an `APIRequestCodec` and an `APIResponseCodec`.
// `StrictRequest` is a JSON body, and `RequestValidationError` and `ErrorReport` describe failures.
// `JSONCoding`, `JSONValue` and `FormParameters` are the encodings. `TerminalSanitiser` escapes
// text and `TextTable` aligns it. `PortBinding` and `Bandwidth` are the parts of a request that
// `HostNetwork` applies directly.
