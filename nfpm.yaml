# The packages, made by `make packages` (tools/packages.sh), which sets the variables and
# prepares what is not in the tree: programs, compressed texts.
name: virtlvm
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
  exclusive LVM volumes for KVM guests on a shared SAN
  Makes a guest's logical volumes exclusive to the host where libvirt starts
  the guest, with LVM's own locks (lvmlockd and sanlock), so that no guest runs
  on two hosts at once.

  A libvirt hook, the daemon virtlvmd, and the command line virtlvm.

# The package can be installed before libvirt and lvmlockd are; it says what is missing.
overrides:
  deb:
    depends:
      - libc6 (>= ${GLIBC})
      - systemd
      - init-system-helpers (>= 1.54)
    recommends:
      - libvirt-daemon-system
      - lvm2
      - lvm2-lockd
      - sanlock
      - qemu-utils
      - openssh-client
    scripts:
      postinstall: packaging/deb/postinst
      preremove: packaging/deb/prerm
      postremove: packaging/deb/postrm
  rpm:
    depends:
      - libc.so.6(GLIBC_${GLIBC})(64bit)
      - systemd
      - /bin/sh
      - coreutils
      - findutils
      - grep
    recommends:
      - libvirt-daemon-driver-qemu
      - lvm2
      - lvm2-lockd
      - sanlock
      - qemu-img
      - openssh-clients
    scripts:
      postinstall: packaging/rpm/post
      preremove: packaging/rpm/preun
      postremove: packaging/rpm/postun
rpm:
  group: System Environment/Daemons
  summary: exclusive LVM volumes for KVM guests on a shared SAN

contents:
  - {src: "${BUILD}/virtlvmd", dst: /usr/sbin/virtlvmd, file_info: {mode: 0755}, expand: true}
  - {src: "${BUILD}/virtlvm", dst: /usr/bin/virtlvm, file_info: {mode: 0755}, expand: true}

  # The hook is installed from here into /etc/libvirt/hooks by the package's scripts, since
  # that place may be taken.
  - {src: "${BUILD}/hook/qemu", dst: /usr/lib/virtlvm/qemu, file_info: {mode: 0755}, expand: true}
  - {src: packaging/install-hook.sh, dst: /usr/lib/virtlvm/install-hook, file_info: {mode: 0755}}
  - {src: packaging/notes.sh, dst: /usr/lib/virtlvm/notes, file_info: {mode: 0755}}
  - {dst: /etc/libvirt/hooks, type: dir, packager: deb, file_info: {mode: 0755}}

  - {src: systemd/virtlvmd.service, dst: /usr/lib/systemd/system/virtlvmd.service, file_info: {mode: 0644}}
  - {src: systemd/virtlvmd.socket, dst: /usr/lib/systemd/system/virtlvmd.socket, file_info: {mode: 0644}}
  - {src: systemd/virtlvmd-ro.socket, dst: /usr/lib/systemd/system/virtlvmd-ro.socket, file_info: {mode: 0644}}
  - {src: systemd/virtlvmd-peer.socket, dst: /usr/lib/systemd/system/virtlvmd-peer.socket, file_info: {mode: 0644}}
  - {src: systemd/libvirtd.service.d/50-virtlvm.conf, dst: /usr/lib/systemd/system/libvirtd.service.d/50-virtlvm.conf, file_info: {mode: 0644}}
  - {src: systemd/virtqemud.service.d/50-virtlvm.conf, dst: /usr/lib/systemd/system/virtqemud.service.d/50-virtlvm.conf, file_info: {mode: 0644}}
  - {src: packaging/sysusers.d/virtlvm.conf, dst: /usr/lib/sysusers.d/virtlvm.conf, file_info: {mode: 0644}}
  - {src: packaging/tmpfiles.d/virtlvm.conf, dst: /usr/lib/tmpfiles.d/virtlvm.conf, file_info: {mode: 0644}}

  - {src: packaging/virtlvm.toml, dst: /etc/virtlvm/virtlvm.toml, type: config|noreplace, file_info: {mode: 0644}}
  - {dst: /etc/virtlvm, type: dir, file_info: {mode: 0755}}
  - {dst: /usr/lib/virtlvm, type: dir, file_info: {mode: 0755}}
  - {dst: /var/lib/virtlvm, type: dir, file_info: {mode: 0700}}
  - {dst: /var/lib/virtlvm/spool, type: dir, file_info: {mode: 0700}}

  - {src: "${STAGE}/man/virtlvm.8.gz", dst: /usr/share/man/man8/virtlvm.8.gz, file_info: {mode: 0644}, expand: true}
  - {src: "${STAGE}/man/virtlvmd.8.gz", dst: /usr/share/man/man8/virtlvmd.8.gz, file_info: {mode: 0644}, expand: true}
  - {src: "${STAGE}/man/virtlvm.toml.5.gz", dst: /usr/share/man/man5/virtlvm.toml.5.gz, file_info: {mode: 0644}, expand: true}
  - {src: packaging/completion/virtlvm.bash, dst: /usr/share/bash-completion/completions/virtlvm, file_info: {mode: 0644}}
  - {src: packaging/completion/_virtlvm, dst: /usr/share/zsh/vendor-completions/_virtlvm, packager: deb, file_info: {mode: 0644}}
  - {src: packaging/completion/_virtlvm, dst: /usr/share/zsh/site-functions/_virtlvm, packager: rpm, file_info: {mode: 0644}}

  - {src: packaging/copyright, dst: /usr/share/doc/virtlvm/copyright, file_info: {mode: 0644}}
  - {src: "${STAGE}/third-party-notices.gz", dst: /usr/share/doc/virtlvm/third-party-notices.gz, file_info: {mode: 0644}, expand: true}
  - {src: "${STAGE}/changelog.gz", dst: /usr/share/doc/virtlvm/changelog.Debian.gz, packager: deb, file_info: {mode: 0644}, expand: true}
  - {src: "${STAGE}/changelog.gz", dst: /usr/share/doc/virtlvm/changelog.gz, packager: rpm, file_info: {mode: 0644}, expand: true}
  - {src: docs/check.md, dst: /usr/share/doc/virtlvm/check.md, file_info: {mode: 0644}}
  - {src: docs/locks.md, dst: /usr/share/doc/virtlvm/locks.md, file_info: {mode: 0644}}
  - {src: docs/commands.md, dst: /usr/share/doc/virtlvm/commands.md, file_info: {mode: 0644}}
  - {src: docs/volumes.md, dst: /usr/share/doc/virtlvm/volumes.md, file_info: {mode: 0644}}
  - {src: docs/guests.md, dst: /usr/share/doc/virtlvm/guests.md, file_info: {mode: 0644}}
  - {src: docs/storage.md, dst: /usr/share/doc/virtlvm/storage.md, file_info: {mode: 0644}}
  - {src: docs/devices.md, dst: /usr/share/doc/virtlvm/devices.md, file_info: {mode: 0644}}
  - {src: docs/handoff.md, dst: /usr/share/doc/virtlvm/handoff.md, file_info: {mode: 0644}}
  - {src: docs/operations.md, dst: /usr/share/doc/virtlvm/operations.md, file_info: {mode: 0644}}
  - {src: docs/metrics.md, dst: /usr/share/doc/virtlvm/metrics.md, file_info: {mode: 0644}}
  - {src: packaging/doc/README.AppArmor, dst: /usr/share/doc/virtlvm/README.AppArmor, file_info: {mode: 0644}}
  - {src: packaging/doc/README.SELinux, dst: /usr/share/doc/virtlvm/README.SELinux, file_info: {mode: 0644}}
  - {src: packaging/selinux/virtlvm.cil, dst: /usr/share/virtlvm/selinux/virtlvm.cil, packager: rpm, file_info: {mode: 0644}}
  - {src: packaging/deb/lintian-overrides, dst: /usr/share/lintian/overrides/virtlvm, packager: deb, file_info: {mode: 0644}}
