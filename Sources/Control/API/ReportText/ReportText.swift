// SPDX-License-Identifier: Apache-2.0

// Renders reports as text, for `weft` and for the API's text responses.
//
// `TextReport` has Weft's own formats, `WeaveCompatibleRenderer` the formats of Weave Net, and
// `TopScreen` the screen of `weft top`.
