package daemon

import (
	"os"

	"virtlvm/internal/base/model"
	"virtlvm/internal/config"
	"virtlvm/internal/disk/hostfile"
)

// newFiles gives commands the same view of image files as their jobs and libvirt. The daemon's own mount namespace
// has a private /tmp and a read-only /home.
func (p Platform) newFiles(paths config.Paths) *hostfile.FS {
	files := &hostfile.FS{Receipts: model.DirFileReceipts.Path(paths.StateDir), QEMUDir: paths.ManagedSave, Tools: paths.Tools, Exec: p.Exec}
	const initRoot = "/proc/1/root"
	if os.Getppid() == 1 && os.Getenv("INVOCATION_ID") != "" { // a systemd service
		if _, err := os.Stat(initRoot); err == nil {
			files.Root = initRoot
		}
	}
	return files
}
