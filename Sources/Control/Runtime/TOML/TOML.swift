// SPDX-License-Identifier: Apache-2.0

// A strict TOML 1.0 reader that records the line of every value, for weftd's configuration and
// pktbench's scenario files.
//
// `TOMLFile` reads a file and `TOMLParser` turns the text into `TOMLNode`s. Callers collect the
// problems that they find in `ConfigurationIssueCollector`; `SafeQuoting` and `nearestWord` format
// messages.
