package diskbackup

import (
	"os"
	"path/filepath"
)

// ledger is a directory with a file for each bitmap that this host has added to a disk. libvirt cannot list bitmaps,
// and QEMU stores them only when it closes the image. A lost entry merely delays the removal of its bitmap, so errors
// are ignored.
type ledger string

func (j Job) ledger(d *disk) ledger { return ledger(filepath.Join(j.Ledger, d.Target)) }

const (
	pending   = "pending" // the bitmap's backup was not committed
	committed = "committed"
)

func (l ledger) set(name, state string) {
	_ = os.MkdirAll(string(l), 0o700)
	_ = os.WriteFile(filepath.Join(string(l), name), []byte(state), 0o600)
}

func (l ledger) remove(name string) { _ = os.Remove(filepath.Join(string(l), name)) }

func (l ledger) states() map[string]string {
	all := map[string]string{}
	entries, _ := os.ReadDir(string(l))
	for _, e := range entries {
		state, _ := os.ReadFile(filepath.Join(string(l), e.Name()))
		all[e.Name()] = string(state)
	}
	return all
}
