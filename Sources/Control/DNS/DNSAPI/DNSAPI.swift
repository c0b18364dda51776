// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
package import Inet
@_exported public import APICore

// The requests, reports and text of DNS: `DNSRecordRequest` adds and removes names,
// `ResolverOptions` sets how a container resolves, and `DNSStatusReport` lists the records.

extension API {
  package static let addNames = APIRequest<DNSRecordRequest, [DNSEntryReport]>(
    .post, "/names", input: .json { try $0.check() }, output: .json,
    summary: "Adds DNS records, as `weft dns-add` does, and returns them.")

  package static let removeNames = APIRequest<DNSRecordRequest, NameRemovalReport>(
    .delete, "/names", input: .json { try $0.check() }, output: .json,
    summary: "Removes this host's matching DNS records. Returns their count as `removed`.")

  package static let lookUp = APIRequest<String, [String]>(
    .get, "/names/{name}", input: .path, output: .json,
    summary: "Returns the addresses of a name, or the name of an address.")

  package static let balance = APIRequest<DNSBalanceRequest, DNSBalanceRequest>(
    .post, "/balancing", input: .json { try $0.check() }, output: .json,
    summary: "Sets how a name is balanced, with `weights` by address. Returns the request.")

  package static let names = APIRequest<Void, DNSStatusReport>(
    .get, "/status/dns", input: .empty, output: .json, traits: [.weave, .readOnly],
    summary: "Lists the DNS records of all hosts.")

  package static let listRecords = APIRequest<Void, Data>(
    .get, "/name", input: .empty, output: .bytes("application/json"), traits: [.weave],
    summary: "Lists the DNS records, including recently removed ones, always as JSON.")

  package static let addRecord = APIRequest<([String], FormParameters), Void>(
    .put, "/name/{container}/{ip}", input: APIRequestCodec.segments.form(["fqdn", "check-alive"]),
    output: .status(204), traits: [.weave],
    summary: "Adds a DNS record. A name outside the domain is silently ignored.")

  package static let removeAddressRecords = APIRequest<
    ((String, IPv4Address?), FormParameters), Void
  >(
    .delete, "/name/{container}/{ip}",
    input: APIRequestCodec<(String, IPv4Address?)>(
      encode: { RequestParts(path: [$0.0, $0.1?.description ?? "*"]) },
      decode: {
        ($0.path[0], $0.path[1] == "*" ? nil : try URLPathAddressParser.address($0.path[1]))
      }
    ).form(["fqdn"]),
    output: .status(204), traits: [.weave],
    summary: "Removes a container's DNS records for an address; `*` matches any value.")

  package static let removeContainerRecords = APIRequest<(String, FormParameters), Void>(
    .delete, "/name/{container}", input: APIRequestCodec.path.form(["fqdn"]), output: .status(204),
    traits: [.weave],
    summary: "Removes a container's DNS records.")

  package static let removeRecords = APIRequest<(Void, FormParameters), Void>(
    .delete, "/name", input: APIRequestCodec.empty.form(["fqdn"]), output: .status(204),
    traits: [.weave],
    summary: "Removes this host's DNS records for `fqdn`, or all.")

  package static let domain = APIRequest<Void, String>(
    .get, "/domain", input: .empty, output: .text, traits: [.weave],
    summary: "Returns the DNS domain, always as text.")

  package static let dnsAddress = APIRequest<Void, String>(
    .get, "/dns-address", input: .empty, output: .text, traits: [.weave],
    summary: "Returns the name server's address, always as text.")

  package static let dnsAddressAndPort = APIRequest<Void, String>(
    .get, "/dns-address-port", input: .empty, output: .text, traits: [.weave],
    summary: "Returns the name server's address and port, always as text.")
}
