package vgread

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/san/lvm"
)

const (
	// bindingLife bounds the effect of a change that nothing has announced.
	bindingLife = 10 * time.Minute
	// faultyBindingLife is the interval at which LVM is asked about a fault that stays the same.
	faultyBindingLife = 30 * time.Second
	// maxBindings bounds the bindings that one call tries. A new one can reveal a further anomaly.
	maxBindings = 4
)

// errRebind means that the binding may be out of date, and that the next one will be new.
var errRebind = errors.New("the physical volumes are changing")

// member is a PV of a VG.
type member struct {
	pv     string // UUID without dashes
	device string // "" if it must not or cannot be read
}

// binding is one answer of pvs. It is immutable.
type binding struct {
	vgs       map[string][]member
	outsiders []string // the accepted devices in no VG
	err       error    // why there is no answer

	// These were taken before pvs began.
	generation uint64
	uptime     time.Duration
	config     configStamp
}

func (b *binding) names() []string { return slices.Sorted(maps.Keys(b.vgs)) }

// configStamp changes with the files that select LVM's devices.
type configStamp [4]struct{ inode, size, changed int64 }

func (r *Reader) stampConfig() (stamp configStamp) {
	// LVM replaces a devices file of any name by renaming another, which changes the directory.
	for i, name := range [len(stamp)]string{"lvm.conf", "lvmlocal.conf", "devices", "devices/system.devices"} {
		var st unix.Stat_t
		if unix.Stat(filepath.Join(r.Root, "/etc/lvm", name), &st) != nil {
			continue
		}
		stamp[i].inode = int64(st.Ino) //nolint:gosec // only compared
		stamp[i].size = st.Size
		stamp[i].changed = st.Ctim.Nano()
	}
	return stamp
}

// withBinding calls use, and repeats that with a new binding if it returns errRebind.
func (r *Reader) withBinding(ctx context.Context, use func(*binding) error) error {
	if r.disabled.Load() != nil {
		return errors.New("the reader is turned off")
	}
	for range maxBindings {
		b, err := r.bind(ctx)
		if err != nil {
			return err
		}
		if err := use(b); !errors.Is(err, errRebind) {
			return err
		}
	}
	return errRebind
}

// bind returns a binding, for which it runs pvs if necessary.
func (r *Reader) bind(ctx context.Context) (*binding, error) {
	b, isValid := r.lastBinding()
	if isValid {
		return b, b.err
	}
	err := r.inTurn(ctx, "the list of physical volumes", func() error {
		if b, isValid = r.lastBinding(); isValid {
			return nil
		}
		var devices []lvm.Accepted
		devices, b.err = r.LVM.AcceptedDevices(ctx)
		if b.err != nil && ctx.Err() != nil {
			return b.err
		}
		b.classify(devices)
		r.keep(b)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return b, b.err
}

// lastBinding returns the last binding if that is valid, and otherwise the beginning of a new one.
func (r *Reader) lastBinding() (_ *binding, isValid bool) {
	next := &binding{uptime: r.Uptime(), config: r.stampConfig()}
	r.mu.Lock()
	defer r.mu.Unlock()
	next.generation = r.generation
	last := r.binding
	if last == nil || last.generation != next.generation || last.config != next.config {
		return next, false
	}
	life := bindingLife
	if last.err != nil {
		life = faultyBindingLife
	}
	if next.uptime-last.uptime >= life {
		return next, false
	}
	return last, true
}

func (r *Reader) keep(b *binding) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.binding = b
	if b.err != nil {
		return
	}
	maps.DeleteFunc(r.texts, func(vg string, _ *text) bool { return b.vgs[vg] == nil })
}

// classify sorts the devices into members and outsiders. With scan_lvs in lvm.conf, they include the volumes of guests. Those
// are never opened, because that could make their deactivation fail.
func (b *binding) classify(devices []lvm.Accepted) {
	b.vgs = map[string][]member{}
	for _, d := range devices {
		if d.VG != "" {
			b.vgs[d.VG] = nil
		}
	}
	for _, d := range devices {
		if b.isVolume(d.Device) {
			d.Device = ""
		}
		if d.VG != "" {
			b.vgs[d.VG] = append(b.vgs[d.VG], member{pv: compact(d.PV), device: d.Device})
		} else if d.Device != "" {
			b.outsiders = append(b.outsiders, d.Device)
		}
	}
}

// isVolume recognizes /dev/VG/LV and /dev/mapper/VG-LV.
func (b *binding) isVolume(device string) bool {
	vg, name, hasDirectory := strings.Cut(strings.TrimPrefix(device, "/dev/"), "/")
	if vg == "mapper" {
		vg, _, _ = lvm.SplitMapperName(name)
	}
	_, isVG := b.vgs[vg]
	return hasDirectory && isVG
}

func compact(uuid string) string { return strings.ReplaceAll(uuid, "-", "") }

// checkOutsiders looks for a VG that another host has created, which causes no uevent here. It returns errRebind if a device
// has metadata or is unreadable, unless pvs has seen it in that state and has still found no VG on it.
func (r *Reader) checkOutsiders(ctx context.Context, b *binding) (outdated error) {
	for _, device := range b.outsiders {
		h := r.readHead(ctx, device)
		if isInterruption(ctx, h.err) {
			return h.err
		}
		if isShortage(h.err) {
			return fmt.Errorf("cannot examine %s: %w", device, h.err)
		}
		isUnused := h.err == nil && !slices.ContainsFunc(h.areas, func(a area) bool { return a.text.Offset != 0 })
		if isUnused {
			r.forgetAnomaly(device)
		} else if r.rebindsFor(b, device, h.String(), bindingLife) {
			outdated = errRebind // one new binding serves for all
		}
	}
	return outdated
}

// isShortage reports whether a read has failed for a reason that need not affect LVM.
func isShortage(err error) bool {
	return errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) || errors.Is(err, unix.ENOMEM)
}
