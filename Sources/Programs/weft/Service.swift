// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ReportText
import Reports

/// `weft service`.
struct Service: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Have an address stand for replicas, or a port of this host lead elsewhere.",
    discussion: """
      What is created holds on all hosts: its name and address stand for replicas anywhere. An \
      export or import has a name, a port of this host and a target, which sees this host as the \
      sender. With a mesh services are there again after a restart.

      EXAMPLES
        weft service create web --port 80:8080 --replica app=web --check http/healthz
        weft service update web --publish 8000:80        machines outside reach it at any host
        weft service export shop --port 2211 a1:4422     machines outside reach a container
        weft service import db --port 3322 host3:2211    containers reach a machine as db:3322
        weft service bind db host4:2211                  the same name leads to another machine
        weft service export far --port 4433 db:3322      machines here reach another host's import
        weft service ls
        weft service rm shop

      EXIT CODES
        0     done
        1     weftd refused or failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """,
    subcommands: [
      Create.self, Update.self, Export.self, Import.self, Bind.self, Remove.self, ListAll.self,
    ])

  /// A service and where it is to lead.
  struct Binding: ParsableArguments {
    @Argument(help: "What the service is called.")
    var name: String

    @Argument(
      help: ArgumentHelp("Where it leads.", valueName: "host:port"),
      transform: { text in
        guard let target = ServiceTarget(rawValue: text) else {
          throw ValidationError("give \(ServiceTarget.accepted)")
        }
        return target
      })
    var target: ServiceTarget
  }

  /// What `export` and `import` are told.
  struct NewService: ParsableArguments {
    @OptionGroup var binding: Binding

    @Option(help: "The port of this host; else that of the target.")
    var port: UInt16?

    @Flag(help: "The ports are those of UDP, and not of TCP.")
    var udp: Bool = false

    @OptionGroup var connection: ConnectionOptions

    func add(_ direction: ServiceRequest.Direction) throws {
      let request = ServiceRequest(
        name: binding.name, direction: direction, transport: udp ? .udp : .tcp,
        port: port ?? binding.target.port, target: binding.target)
      try Reading.check(request.check)
      try connection.show(API.addService, request, as: { TextReport.text(ofServices: [$0]) })
    }
  }

  struct Export: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Let machines outside reach a target on the overlay, at any address of this host.",
      discussion: "A name is followed as its containers come and go; they get connections in turn.")

    @OptionGroup var service: NewService

    func run() throws { try service.add(.export) }
  }

  struct Import: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Let containers of all hosts reach a machine outside, by the service's name.",
      discussion: "The target's name is looked up once, by this host's resolver.")

    @OptionGroup var service: NewService

    func run() throws { try service.add(.import) }
  }

  struct Bind: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Have new connections go to another target; those that run stay where they are.")

    @OptionGroup var binding: Binding
    @OptionGroup var connection: ConnectionOptions

    func run() throws {
      try connection.show(
        API.bindService, (binding.name, binding.target), as: { TextReport.text(ofServices: [$0]) })
    }
  }

  struct Remove: ParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "rm", abstract: "Take no more connections for a service.")

    @Argument(help: "What the service is called.")
    var name: String

    @OptionGroup var connection: ConnectionOptions

    func run() throws {
      if try connection.daemon.ask(Listing.init).isBalanced(name) {
        return try connection.show(API.removeBalancedService, name, as: { "\($0.service.name)\n" })
      }
      try connection.show(API.removeService, name, as: { "\($0.service.name)\n" })
    }
  }

  struct ListAll: ParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "ls",
      abstract: "List the services of this host, of all hosts, and of Kubernetes.")

    @OptionGroup var connection: ConnectionOptions

    func run() throws {
      try connection.show(connection.daemon.ask(Listing.init), as: \.text)
    }
  }
}
