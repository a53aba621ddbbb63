# Packages and installation.

DESTDIR    ?=
sbindir    ?= /usr/sbin
bindir     ?= /usr/bin
sysconfdir ?= /etc
mandir     ?= /usr/share/man
docdir     ?= /usr/share/doc/virtlvm
bashdir    ?= /usr/share/bash-completion/completions
zshdir     ?= /usr/share/zsh/vendor-completions
unitdir    ?= /usr/lib/systemd/system
hooksdir   ?= $(sysconfdir)/libvirt/hooks

# VERSION and MAINTAINER can be overridden; see tools/packages.sh.
.PHONY: packages
packages: build
	@tools/need.sh objdump:binutils gzip:gzip
	@tools/packages.sh '$(BUILD)' '$(VERSION)' '$(GO)'

# The provider is a module of its own.
.PHONY: provider packages-provider
provider:
	@tools/check-go.sh '$(GO)'
	cd $(PROVIDER) && CGO_ENABLED=0 $(GOBUILD) -o $(abspath $(BUILD))/terraform-provider-virtlvm .
packages-provider: provider
	@tools/packages-provider.sh '$(BUILD)' '$(VERSION)' '$(GO)'

# The libvirt hook goes where libvirt's AppArmor and SELinux profiles let it run; see
# packaging/install-hook.sh. An existing configuration is kept.
.PHONY: install
install: build install-files

# The parts of install that need no compiler.
.PHONY: install-files
install-files:
	install -D -m 0755 $(BUILD)/virtlvmd $(DESTDIR)$(sbindir)/virtlvmd
	install -D -m 0755 $(BUILD)/virtlvm $(DESTDIR)$(bindir)/virtlvm
	install -D -m 0755 $(BUILD)/hook/qemu $(DESTDIR)/usr/lib/virtlvm/qemu
	install -D -m 0755 packaging/install-hook.sh $(DESTDIR)/usr/lib/virtlvm/install-hook
	install -D -m 0755 $(BUILD)/virtlvm-gate $(DESTDIR)$(sbindir)/virtlvm-gate
	install -D -m 0755 packaging/remove-gate.sh $(DESTDIR)/usr/lib/virtlvm/remove-gate
	install -D -m 0644 -t $(DESTDIR)/usr/lib/virtlvm/gate systemd/gate/virtlockd.service.conf systemd/gate/virtlockd.socket.conf
	install -D -m 0644 -t $(DESTDIR)/usr/lib/virtlvm/lock-driver $(BUILD)/hook/lockd.so hooks/lock-driver/environment
	ln -sf lockd.so $(DESTDIR)/usr/lib/virtlvm/lock-driver/sanlock.so
	packaging/install-hook.sh $(BUILD)/hook/qemu $(DESTDIR)$(hooksdir)
	install -D -m 0644 -t $(DESTDIR)$(unitdir) systemd/virtlvmd.service systemd/virtlvmd.socket systemd/virtlvmd-ro.socket systemd/virtlvmd-peer.socket
	install -D -m 0644 -t $(DESTDIR)$(unitdir) systemd/virtlvm-backup@.service systemd/virtlvm-backup@.timer
	install -D -m 0644 -t $(DESTDIR)$(unitdir)/libvirtd.service.d systemd/libvirtd.service.d/50-virtlvm.conf
	install -D -m 0644 -t $(DESTDIR)$(unitdir)/virtqemud.service.d systemd/virtqemud.service.d/50-virtlvm.conf
	install -D -m 0644 -t $(DESTDIR)$(unitdir) systemd/virtlvm-watchdog.service systemd/virtlvm-shutdown.service
	install -D -m 0644 -t $(DESTDIR)$(unitdir)/wdmd.service.d systemd/wdmd.service.d/50-virtlvm.conf
	install -D -m 0644 -t $(DESTDIR)/usr/lib/sysctl.d packaging/sysctl.d/50-virtlvm.conf
	install -D -m 0644 -t $(DESTDIR)$(sysconfdir)/needrestart/conf.d packaging/needrestart/virtlvm.conf
	install -D -m 0644 packaging/sysusers.d/virtlvm.conf $(DESTDIR)/usr/lib/sysusers.d/virtlvm.conf
	install -D -m 0644 packaging/tmpfiles.d/virtlvm.conf $(DESTDIR)/usr/lib/tmpfiles.d/virtlvm.conf
	install -D -m 0644 -t $(DESTDIR)/usr/lib/udev/rules.d packaging/udev/99-virtlvm.rules
	install -D -m 0644 -t $(DESTDIR)$(mandir)/man8 packaging/man/virtlvm.8 packaging/man/virtlvmd.8
	install -D -m 0644 -t $(DESTDIR)$(mandir)/man5 packaging/man/virtlvm.toml.5
	install -D -m 0644 -t $(DESTDIR)/usr/share/virtlvm/prometheus packaging/prometheus/virtlvm.rules.yml
	install -D -m 0644 -t $(DESTDIR)/usr/share/virtlvm/grafana packaging/grafana/virtlvm-guests.json
	install -D -m 0644 -t $(DESTDIR)/usr/share/virtlvm/ansible packaging/ansible/rolling-update.yml
	install -D -m 0755 -t $(DESTDIR)/usr/share/virtlvm/ansible packaging/ansible/inventory
	tools/install-docs.sh $(DESTDIR)$(docdir)
	install -D -m 0644 packaging/completion/virtlvm.bash $(DESTDIR)$(bashdir)/virtlvm
	install -D -m 0644 packaging/completion/_virtlvm $(DESTDIR)$(zshdir)/_virtlvm
	test -e $(DESTDIR)$(sysconfdir)/virtlvm/virtlvm.toml || \
		install -D -m 0644 packaging/virtlvm.toml $(DESTDIR)$(sysconfdir)/virtlvm/virtlvm.toml
	@[ -n '$(DESTDIR)' ] || sed 's/^/    /' packaging/after-install
