# Package definition for `make packages-web`. tools/packages-web.sh sets the variables and stages the files.
name: cockpit-virtlvm
arch: all
platform: linux
version: ${PKG_VERSION}
version_schema: none
release: "1"
section: admin
priority: optional
maintainer: ${MAINTAINER}
vendor: virtlvm
license: Apache-2.0
description: |
  Cockpit page for KVM clusters that use virtlvm
  Shows and manages the guests, hosts, storage and backups of a virtlvm cluster
  from any one of its hosts.

overrides:
  deb:
    depends: ["virtlvm (>= ${PKG_VERSION})", "cockpit-bridge (>= 287)"]
  rpm:
    depends: ["virtlvm >= ${PKG_VERSION}", "cockpit-bridge >= 287"]
recommends: [cockpit-ws, cockpit-system, cockpit-machines]
rpm:
  summary: Cockpit page for KVM clusters that use virtlvm

contents:
  - {src: "${STAGE}/page/", dst: /usr/share/cockpit/virtlvm, type: tree, expand: true}
  - {src: "${STAGE}/copyright", dst: /usr/share/doc/cockpit-virtlvm/copyright, file_info: {mode: 0644}, expand: true}
  - {src: "${STAGE}/third-party-notices.gz", dst: /usr/share/doc/cockpit-virtlvm/third-party-notices.gz, expand: true}
  - {src: "${STAGE}/changelog.gz", dst: /usr/share/doc/cockpit-virtlvm/changelog.Debian.gz, packager: deb, expand: true}
