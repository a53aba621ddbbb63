package rpc

import (
	"context"
	"encoding/xml"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/base/atomicfile"
	"virtlvm/internal/base/run"
)

// storageTimeout bounds one call to the storage driver, which may run several LVM commands.
const storageTimeout = 40 * time.Second

// Storage accesses libvirt's storage driver, in libvirtd or in virtstoraged. Its calls take no domain lock, so a hook
// may wait for them.
type Storage struct {
	virt    *Virt
	runner  run.Runner
	workers *workers
}

// NewStorage returns a client for the sockets in dir without opening a connection.
func NewStorage(dir string, runner run.Runner, log *slog.Logger) *Storage {
	return &Storage{
		virt:    New(Options{Dir: dir, Timeout: storageTimeout, uri: "storage:///system"}),
		runner:  runner,
		workers: &workers{runner: runner, log: log, interval: 3 * time.Second},
	}
}

func (s *Storage) call(ctx context.Context, what string, do func(*libvirt.Libvirt) ([]string, error)) ([]string, error) {
	if s.virt.running("libvirtd") {
		defer s.workers.reserve(ctx)()
	}
	return call(ctx, s.virt, what, []string{"virtstoraged-sock", "libvirt-sock"}, func(l *libvirt.Libvirt) ([]string, error) {
		defer func() { _ = l.ConnectClose() }() // otherwise libvirt logs an error
		return do(l)
	})
}

func (s *Storage) onPool(ctx context.Context, verb, name string, do func(*libvirt.Libvirt, libvirt.StoragePool) ([]string, error)) ([]string, error) {
	return s.call(ctx, fmt.Sprintf("%s storage pool %q", verb, name), func(l *libvirt.Libvirt) ([]string, error) {
		pool, err := l.StoragePoolLookupByName(name)
		if err != nil {
			return nil, err
		}
		return do(l, pool)
	})
}

// Volumes returns the volume names that a pool has cached, and whether the pool is active.
func (s *Storage) Volumes(ctx context.Context, pool string) (names []string, active bool, err error) {
	names, err = s.onPool(ctx, "list", pool, func(l *libvirt.Libvirt, p libvirt.StoragePool) (names []string, _ error) {
		all, _, err := l.StoragePoolListAllVolumes(p, 1, 0)
		for _, v := range all {
			names = append(names, v.Name)
		}
		return names, err
	})
	if hasCode(err, libvirt.ErrOperationInvalid) {
		return nil, false, nil
	}
	return names, err == nil, err
}

// Refresh rebuilds the cache of a pool. If that fails, libvirt stops the pool.
func (s *Storage) Refresh(ctx context.Context, pool string) error {
	_, err := s.onPool(ctx, "refresh", pool, func(l *libvirt.Libvirt, p libvirt.StoragePool) ([]string, error) {
		return nil, l.StoragePoolRefresh(p, 0)
	})
	return err
}

// AwaitIdle waits for the pool starts and refreshes in progress. Listing the pools locks each of them.
func (s *Storage) AwaitIdle(ctx context.Context) error {
	_, err := s.call(ctx, "list the storage pools", func(l *libvirt.Libvirt) ([]string, error) {
		_, _, err := l.ConnectListAllStoragePools(1, 0)
		return nil, err
	})
	return err
}

// Activate requests that stopped logical pools become active, without waiting for it.
//
// virStoragePoolCreate is of no use on a shared VG: it locks every volume and fails if another host holds one. Instead,
// this writes the state files of active pools, which the driver loads on a reload (storageStateReload). libvirtd does
// not finish a reload while a hook is running, so all pools of a guest must be passed together.
func (s *Storage) Activate(ctx context.Context, pools []string) error {
	for _, name := range pools {
		_, err := s.onPool(ctx, "activate", name, func(l *libvirt.Libvirt, p libvirt.StoragePool) ([]string, error) {
			doc, err := l.StoragePoolGetXMLDesc(p, 0)
			if err != nil {
				return nil, err
			}
			return nil, s.writeState(p.Name, doc)
		})
		if err != nil {
			return err
		}
	}
	unit := "virtstoraged.service"
	if s.virt.running("libvirtd") {
		unit = "libvirtd.service"
	}
	// A reload job would delay the scope of the guest, which is ordered after libvirtd, while the reload waits for the guest.
	if _, err := s.runner.Run(ctx, run.Cmd{Name: "systemctl", Args: []string{"kill", "--kill-who=main", "--signal=HUP", unit}, Timeout: DefaultTimeout}); err != nil {
		return fmt.Errorf("cannot reload %s: %w", unit, err)
	}
	return nil
}

// writeState writes a state file atomically. libvirt does not allow a slash in a pool name.
func (s *Storage) writeState(pool, definition string) error {
	doc, err := xml.Marshal(struct {
		XMLName xml.Name `xml:"poolstate"`
		Pool    string   `xml:",innerxml"`
	}{Pool: definition})
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(s.virt.o.Dir, "storage", pool+".xml"), doc, 0o600)
}
