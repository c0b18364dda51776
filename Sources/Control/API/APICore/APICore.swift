// SPDX-License-Identifier: Apache-2.0

// What the requests of all features share. Each feature declares its own in a module named `…API`,
// which re-exports this one.
//
// `APIRequest` declares a request, with an `APIRequestCodec` and an `APIResponseCodec`; an
// `APIRoute` serves it. `StrictRequest` is a JSON body, whose `check()` or `validated()` throws a
// `RequestValidationError` that names the invalid field and the accepted values. Arguments/ has the
// values that several features take, and Text/ the helpers for output.
//
// In JSON, keys are snake_case, addresses are strings, counters are integers since the daemon's
// start, and nil is an omitted key.
