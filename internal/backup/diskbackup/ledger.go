package diskbackup

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"virtlvm/internal/api"
)

// ledger is a directory with a file for each bitmap that this host has added to a disk. libvirt cannot list bitmaps,
// and QEMU stores them only when it closes the image. A lost entry merely delays the removal of its bitmap, so errors
// are only warnings.
type ledger string

func (j Job) ledger(d *disk) ledger { return ledger(filepath.Join(j.Ledger, d.Target)) }

const (
	pending   = "pending" // the bitmap's backup was not committed
	committed = "committed"
)

func (ledger) warn(ctx context.Context, err error) {
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		api.Warn(ctx, api.WarnOther, "", "an obsolete dirty bitmap may remain: %v", err)
	}
}

func (l ledger) set(ctx context.Context, name, state string) {
	l.warn(ctx, os.MkdirAll(string(l), 0o700))
	l.warn(ctx, os.WriteFile(filepath.Join(string(l), name), []byte(state), 0o600))
}

func (l ledger) remove(ctx context.Context, name string) {
	l.warn(ctx, os.Remove(filepath.Join(string(l), name)))
}

func (l ledger) states(ctx context.Context) map[string]string {
	all := map[string]string{}
	entries, err := os.ReadDir(string(l))
	l.warn(ctx, err)
	for _, e := range entries {
		state, err := os.ReadFile(filepath.Join(string(l), e.Name()))
		l.warn(ctx, err)
		all[e.Name()] = string(state)
	}
	return all
}
