package rpc

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/digitalocean/go-libvirt"
)

// autostartWindow is how long libvirtd may take to autostart all guests.
const autostartWindow = 15 * time.Minute

// Autostarts postpones guest autostarts until libvirtd accepts connections, which it does only after the last one.
type Autostarts struct {
	Virt  *Virt
	Links string // directory of the autostart links
	Log   *slog.Logger

	mu      sync.Mutex
	waiting []string // guest names
}

// Postpone reports whether libvirtd is autostarting a guest. If so, the caller must refuse the start, and the guest is
// started again later.
func (a *Autostarts) Postpone(ctx context.Context, guest string) bool {
	// libvirt creates the marker once per boot, before the first autostart.
	marker, err := os.Stat(filepath.Join(a.Virt.o.Dir, "qemu/autostarted"))
	if err != nil || time.Since(marker.ModTime()) > autostartWindow || !a.Virt.running("libvirtd") {
		return false
	}
	if _, err := os.Lstat(filepath.Join(a.Links, guest+".xml")); err != nil {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.waiting) == 0 {
		if !errors.Is(a.Virt.ping(ctx), context.DeadlineExceeded) {
			return false
		}
		go a.resume(context.WithoutCancel(ctx))
	}
	a.waiting = append(a.waiting, guest)
	return true
}

func (v *Virt) ping(ctx context.Context) error {
	_, err := call(ctx, v, "connect", writeSockets, func(*libvirt.Libvirt) (bool, error) { return true, nil })
	return err
}

// resume starts the postponed guests, except those that have been started or stopped since.
func (a *Autostarts) resume(ctx context.Context) {
	patient := New(Options{Dir: a.Virt.o.Dir, Timeout: autostartWindow})
	_ = patient.ping(ctx) //nolint:errcheck // each start reports its own error
	a.mu.Lock()
	guests := a.waiting
	a.waiting = nil
	a.mu.Unlock()
	for _, guest := range guests {
		_, err := call(ctx, patient, "start the guest", writeSockets, func(l *libvirt.Libvirt) (bool, error) {
			dom, err := l.DomainLookupByName(guest)
			if err != nil {
				return false, err
			}
			state, reason, err := l.DomainGetState(dom, 0)
			if err != nil || state != int32(libvirt.DomainShutoff) || reason != int32(libvirt.DomainShutoffFailed) {
				return false, err
			}
			return true, l.DomainCreate(dom)
		})
		if err != nil {
			a.Log.Error("postponed autostart failed", "guest", guest, "err", err)
		}
	}
}
