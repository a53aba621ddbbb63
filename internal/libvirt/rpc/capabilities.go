package rpc

import (
	"context"
	"fmt"
	"time"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/base/dirstamp"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/libvirt/platform"
)

// probing returns a client for calls before which libvirt may have to probe QEMU.
func (v *Virt) probing() *Virt {
	o := v.o
	o.Timeout = max(o.Timeout, time.Minute)
	return &Virt{o}
}

// platformMaxAge bounds the effect of a change that none of platformPaths shows.
const platformMaxAge = time.Hour

// platformPaths are the files and directories on which libvirt's capabilities depend, besides QEMU itself.
func platformPaths() []string {
	return []string{
		"/run/libvirtd.pid", "/run/virtqemud.pid", "/etc/libvirt/qemu.conf", "/dev/kvm", "/usr/bin/swtpm",
		"/usr/share/qemu/firmware", "/etc/qemu/firmware", "/usr/lib/x86_64-linux-gnu/qemu", "/usr/lib64/qemu", "/usr/lib64/qemu-kvm",
	}
}

// Platform returns what this host offers to a new guest. libvirt is slow to describe that, so the answer is kept until libvirt
// restarts, or QEMU or its firmware changes.
func (v *Virt) Platform(ctx context.Context) (platform.Host, error) {
	var emulator string
	last := v.o.platform.Load()
	if last != nil {
		emulator = last.host.Emulator
	}
	stamp := dirstamp.OfPaths("", append(platformPaths(), emulator)...)
	if emulator != "" && stamp.Matches(last.stamp) && time.Since(last.at) < platformMaxAge {
		return last.host, nil
	}

	began := time.Now()
	host, err := v.readPlatform(ctx)
	if err == nil {
		v.o.platform.Store(&knownPlatform{host, stamp, began})
	}
	return host, err
}

// knownPlatform is the last result of Platform.
type knownPlatform struct {
	host  platform.Host
	stamp dirstamp.Paths
	at    time.Time
}

func (v *Virt) readPlatform(ctx context.Context) (platform.Host, error) {
	return call(ctx, v.probing(), "read the capabilities of the host", writeSockets, func(l *libvirt.Libvirt) (h platform.Host, _ error) {
		host, err := l.ConnectGetCapabilities()
		if err == nil {
			err = platform.CheckArch(host)
		}
		if err != nil {
			return h, err
		}
		guest, err := l.ConnectGetDomainCapabilities(nil, libvirt.OptString{platform.Arch}, libvirt.OptString{platform.Q35}, nil, 0)
		if err != nil {
			return h, err
		}
		if h, err = platform.Parse(host, guest); err != nil {
			return h, err
		}
		const expand = uint32(libvirt.ConnectBaselineCPUExpandFeatures)
		// If this fails, only the features beyond the host's model are known.
		expanded, unread := l.ConnectBaselineHypervisorCPU(nil, libvirt.OptString{platform.Arch}, nil, libvirt.OptString{h.Type},
			[]string{h.CPU}, expand)
		tolerate.Log(ctx, "expand the CPU model of this host", unread)
		h.Features = platform.Features(expanded)
		if h.Libvirt, err = l.ConnectGetLibVersion(); err != nil {
			return h, err
		}
		h.QEMU, err = l.ConnectGetVersion()
		return h, err
	})
}

// Provides returns why QEMU on this host cannot provide the virtual hardware, or nil.
func (v *Virt) Provides(ctx context.Context, n platform.Virtual) error {
	optional := func(s string) libvirt.OptString {
		if s == "" {
			return nil
		}
		return libvirt.OptString{s}
	}
	emulator, arch, machine, kind := optional(n.Emulator), optional(n.Arch), optional(n.Machine), optional(n.Type)
	_, err := call(ctx, v.probing(), "provide the guest's hardware", writeSockets, func(l *libvirt.Libvirt) (int32, error) {
		caps, err := l.ConnectGetDomainCapabilities(emulator, arch, machine, kind, 0)
		if err != nil {
			return 0, err
		}
		question := fmt.Appendf(nil, "%#v\n%s", n, caps) // parsing the capabilities takes longer than asking for them
		settled, err := v.o.settled.Parse(question, func([]byte) (bool, error) { return n.Check(caps) })
		if settled || err != nil {
			return 0, err
		}
		_, err = l.ConnectCompareHypervisorCPU(emulator, arch, machine, kind, n.CPU, uint32(libvirt.ConnectCompareCPUFailIncompatible))
		if err != nil && n.Lenient {
			if _, physical := l.ConnectCompareCPU(n.CPU, libvirt.ConnectCompareCPUFailIncompatible); physical == nil {
				return 0, nil
			}
		}
		return 0, err
	})
	return err
}
