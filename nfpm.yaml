# Package definition for `make packages`. tools/packages.sh sets the variables and stages the
# generated files.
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
  virtlvm locks a guest's logical volumes on the host where libvirt starts the
  guest, so that the guest cannot run on two hosts at once. It uses LVM's own
  locks (lvmlockd and sanlock) and transfers them during live migration.

  This package contains a libvirt hook, the virtlvmd daemon and the virtlvm
  command. Run "virtlvm setup" to configure a host.

# apt and dnf install the recommended packages by default, which gives a complete KVM host.
# They are not hard dependencies, because a workstation that only runs `virtlvm --host` needs
# none of the daemons, and unsafe_claims needs no sanlock. `virtlvm setup` lists missing packages.
overrides:
  deb:
    depends:
      - libc6 (>= ${GLIBC})
      - systemd
      - init-system-helpers (>= 1.54)
    recommends:
      - libvirt-daemon-system
      - libvirt-clients
      - libvirt-daemon-plugin-lockd | libvirt-daemon (<< 10.6.0-2~)
      - qemu-kvm | qemu-system
      - ca-certificates
      - kmod
      - lvm2
      - lvm2-lockd
      - sanlock
      - qemu-utils
      - libnbd0
      - rclone
      - python3-virt-firmware
      - openssh-client
      - openssh-server
    suggests:
      - virt-v2v
      - libguestfs-xfs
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
      - libvirt-daemon-kvm
      - libvirt-client
      - libvirt-daemon-lock
      - libvirt-daemon-plugin-lockd
      - ca-certificates
      - kmod
      - lvm2
      - lvm2-lockd
      - sanlock
      - qemu-img
      - libnbd
      - rclone
      - python3-virt-firmware
      - openssh-clients
      - openssh-server
    suggests:
      - virt-v2v
      - libguestfs
      - libguestfs-xfs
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

  # The package scripts copy the hook to /etc/libvirt/hooks, where another hook may already exist.
  - {src: "${BUILD}/hook/qemu", dst: /usr/lib/virtlvm/qemu, file_info: {mode: 0755}, expand: true}
  - {src: packaging/install-hook.sh, dst: /usr/lib/virtlvm/install-hook, file_info: {mode: 0755}}
  - {src: packaging/notes.sh, dst: /usr/lib/virtlvm/notes, file_info: {mode: 0755}}
  - {dst: /etc/libvirt/hooks, type: dir, packager: deb, file_info: {mode: 0755}}

  # `virtlvm setup` links the drop-ins into /etc/systemd/system, because a host may need the real virtlockd.
  - {src: "${BUILD}/virtlvm-gate", dst: /usr/sbin/virtlvm-gate, file_info: {mode: 0755}, expand: true}
  - {src: packaging/remove-gate.sh, dst: /usr/lib/virtlvm/remove-gate, file_info: {mode: 0755}}
  - {dst: /usr/lib/virtlvm/lock-driver, type: dir, file_info: {mode: 0755}}
  - {src: "${BUILD}/hook/lockd.so", dst: /usr/lib/virtlvm/lock-driver/lockd.so, file_info: {mode: 0644}, expand: true}
  - {src: lockd.so, dst: /usr/lib/virtlvm/lock-driver/sanlock.so, type: symlink}
  - {src: hooks/lock-driver/environment, dst: /usr/lib/virtlvm/lock-driver/environment, file_info: {mode: 0644}}
  - {dst: /usr/lib/virtlvm/gate, type: dir, file_info: {mode: 0755}}
  - {src: systemd/gate/virtlockd.service.conf, dst: /usr/lib/virtlvm/gate/virtlockd.service.conf, file_info: {mode: 0644}}
  - {src: systemd/gate/virtlockd.socket.conf, dst: /usr/lib/virtlvm/gate/virtlockd.socket.conf, file_info: {mode: 0644}}

  - {src: systemd/virtlvmd.service, dst: /usr/lib/systemd/system/virtlvmd.service, file_info: {mode: 0644}}
  - {src: systemd/virtlvmd.socket, dst: /usr/lib/systemd/system/virtlvmd.socket, file_info: {mode: 0644}}
  - {src: systemd/virtlvmd-ro.socket, dst: /usr/lib/systemd/system/virtlvmd-ro.socket, file_info: {mode: 0644}}
  - {src: systemd/virtlvmd-peer.socket, dst: /usr/lib/systemd/system/virtlvmd-peer.socket, file_info: {mode: 0644}}
  - {src: systemd/virtlvm-backup@.service, dst: /usr/lib/systemd/system/virtlvm-backup@.service, file_info: {mode: 0644}}
  - {src: systemd/virtlvm-backup@.timer, dst: /usr/lib/systemd/system/virtlvm-backup@.timer, file_info: {mode: 0644}}
  - {src: systemd/libvirtd.service.d/50-virtlvm.conf, dst: /usr/lib/systemd/system/libvirtd.service.d/50-virtlvm.conf, file_info: {mode: 0644}}
  - {src: systemd/virtqemud.service.d/50-virtlvm.conf, dst: /usr/lib/systemd/system/virtqemud.service.d/50-virtlvm.conf, file_info: {mode: 0644}}
  - {src: systemd/virtlvm-shutdown.service, dst: /usr/lib/systemd/system/virtlvm-shutdown.service, file_info: {mode: 0644}}
  - {src: systemd/virtlvm-watchdog.service, dst: /usr/lib/systemd/system/virtlvm-watchdog.service, file_info: {mode: 0644}}
  - {src: systemd/wdmd.service.d/50-virtlvm.conf, dst: /usr/lib/systemd/system/wdmd.service.d/50-virtlvm.conf, file_info: {mode: 0644}}
  - {src: packaging/sysctl.d/50-virtlvm.conf, dst: /usr/lib/sysctl.d/50-virtlvm.conf, file_info: {mode: 0644}}
  - {src: packaging/needrestart/virtlvm.conf, dst: /etc/needrestart/conf.d/virtlvm.conf, type: config, packager: deb, file_info: {mode: 0644}}
  - {src: packaging/sysusers.d/virtlvm.conf, dst: /usr/lib/sysusers.d/virtlvm.conf, file_info: {mode: 0644}}
  - {src: packaging/tmpfiles.d/virtlvm.conf, dst: /usr/lib/tmpfiles.d/virtlvm.conf, file_info: {mode: 0644}}
  - {src: packaging/udev/99-virtlvm.rules, dst: /usr/lib/udev/rules.d/99-virtlvm.rules, file_info: {mode: 0644}}

  - {src: packaging/virtlvm.toml, dst: /etc/virtlvm/virtlvm.toml, type: config|noreplace, file_info: {mode: 0644}}
  - {dst: /etc/virtlvm, type: dir, file_info: {mode: 0755}}
  - {dst: /usr/lib/virtlvm, type: dir, file_info: {mode: 0755}}
  - {dst: /var/lib/virtlvm, type: dir, file_info: {mode: 0700}}
  - {dst: /var/lib/virtlvm/spool, type: dir, file_info: {mode: 0700}}

  - {src: "${STAGE}/man/virtlvm.8.gz", dst: /usr/share/man/man8/virtlvm.8.gz, file_info: {mode: 0644}, expand: true}
  - {src: "${STAGE}/man/virtlvmd.8.gz", dst: /usr/share/man/man8/virtlvmd.8.gz, file_info: {mode: 0644}, expand: true}
  - {src: virtlvmd.8.gz, dst: /usr/share/man/man8/virtlvm-gate.8.gz, type: symlink}
  - {src: "${STAGE}/man/virtlvm.toml.5.gz", dst: /usr/share/man/man5/virtlvm.toml.5.gz, file_info: {mode: 0644}, expand: true}
  - {src: packaging/completion/virtlvm.bash, dst: /usr/share/bash-completion/completions/virtlvm, file_info: {mode: 0644}}
  - {src: packaging/completion/_virtlvm, dst: /usr/share/zsh/vendor-completions/_virtlvm, packager: deb, file_info: {mode: 0644}}
  - {src: packaging/completion/_virtlvm, dst: /usr/share/zsh/site-functions/_virtlvm, packager: rpm, file_info: {mode: 0644}}

  - {src: packaging/copyright, dst: /usr/share/doc/virtlvm/copyright, file_info: {mode: 0644}}
  - {src: "${STAGE}/third-party-notices.gz", dst: /usr/share/doc/virtlvm/third-party-notices.gz, file_info: {mode: 0644}, expand: true}
  - {src: "${STAGE}/changelog.gz", dst: /usr/share/doc/virtlvm/changelog.Debian.gz, packager: deb, file_info: {mode: 0644}, expand: true}
  - {src: "${STAGE}/changelog.gz", dst: /usr/share/doc/virtlvm/changelog.gz, packager: rpm, file_info: {mode: 0644}, expand: true}
  - {src: "${STAGE}/doc/", dst: /usr/share/doc/virtlvm, file_info: {mode: 0644}, expand: true}
  - {src: packaging/prometheus/virtlvm.rules.yml, dst: /usr/share/virtlvm/prometheus/virtlvm.rules.yml, file_info: {mode: 0644}}
  - {src: packaging/grafana/virtlvm-guests.json, dst: /usr/share/virtlvm/grafana/virtlvm-guests.json, file_info: {mode: 0644}}
  - {src: packaging/ansible/rolling-update.yml, dst: /usr/share/virtlvm/ansible/rolling-update.yml, file_info: {mode: 0644}}
  - {src: packaging/ansible/inventory, dst: /usr/share/virtlvm/ansible/inventory, file_info: {mode: 0755}}
  - {src: packaging/selinux/virtlvm.cil, dst: /usr/share/virtlvm/selinux/virtlvm.cil, packager: rpm, file_info: {mode: 0644}}
  - {src: packaging/deb/lintian-overrides, dst: /usr/share/lintian/overrides/virtlvm, packager: deb, file_info: {mode: 0644}}
