# Package definition for `make packages-provider`. tools/packages-provider.sh sets the variables and stages the files.
name: terraform-provider-virtlvm
arch: ${ARCH}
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
  OpenTofu and Terraform provider for virtlvm clusters
  Manages the guests, volumes and backup policies of a virtlvm cluster, from one
  of its hosts or over SSH. It needs no registry.

overrides:
  deb:
    recommends: [openssh-client]
  rpm:
    recommends: [openssh-clients]
rpm:
  summary: OpenTofu and Terraform provider for virtlvm clusters

contents:
  - {src: "${BUILD}/terraform-provider-virtlvm", dst: /usr/libexec/terraform-provider-virtlvm, file_info: {mode: 0755}, expand: true}
  - {src: /usr/libexec/terraform-provider-virtlvm, dst: "${PLUGIN_DIR}/terraform-provider-virtlvm", type: symlink, expand: true}
  - {src: "${STAGE}/copyright", dst: /usr/share/doc/terraform-provider-virtlvm/copyright, file_info: {mode: 0644}, expand: true}
  - {src: "${STAGE}/third-party-notices.gz", dst: /usr/share/doc/terraform-provider-virtlvm/third-party-notices.gz, expand: true}
  - {src: "${STAGE}/changelog.gz", dst: /usr/share/doc/terraform-provider-virtlvm/changelog.Debian.gz, packager: deb, expand: true}
  - {src: packaging/deb/provider-lintian-overrides, dst: /usr/share/lintian/overrides/terraform-provider-virtlvm, packager: deb}
