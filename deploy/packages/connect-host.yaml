# The Java program that runs plugins of Kafka Connect, for the node's plugin.path.
name: millrace-connect-host
arch: all
platform: linux
version: ${RELEASE}
section: net
priority: optional
maintainer: The Millrace maintainers <maintainers@millrace.example>
description: |
  Runs plugins of Kafka Connect for Millrace.
  Needed on nodes with the setting plugin.path.
homepage: https://github.com/millrace/millrace
license: Apache-2.0

# With type: tree, the jars would keep their own times, and the folder would get their mode.
contents:
  - {dst: /usr/lib/millrace/connect-host, type: dir, file_info: {mode: 0755}}
  - {src: sdk/java/connect-host/target/connect-host/*.jar, dst: /usr/lib/millrace/connect-host/, file_info: {mode: 0644}}
  - {src: sdk/java/connect-host/target/connect-host/licenses.txt,
     dst: /usr/share/licenses/millrace-connect-host/licenses.txt, file_info: {mode: 0644}}

overrides:
  deb:
    depends: [millrace, "java17-runtime-headless | java17-runtime | java21-runtime-headless | java25-runtime-headless"]
  rpm:
    depends: [millrace, "java-headless >= 1:17"]

rpm:
  buildhost: localhost
