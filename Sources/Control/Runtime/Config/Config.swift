// SPDX-License-Identifier: Apache-2.0

// weftd's configuration: the keys, and how a file is read, checked, reloaded and documented.
//
// Each key is one `Setting` in the `SectionSchema` of its section, which is in the Settings/ folder
// of its feature. A `SettingValueSyntax` parses the key. Nothing else lists the keys:
// `ConfigurationReader`, `Configuration.adopt` and `ConfigurationReference` iterate over the
// declarations. Code reads a value by the name of its declaration, as in `configuration.mesh.port`.
// `MachineFacts` is the host that a file is checked against.
