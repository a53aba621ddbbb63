package hostfile

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/account"
)

// QEMUReads reports whether the user that QEMU runs as, whose name it returns, can read a file as it is.
func (h *FS) QEMUReads(ctx context.Context, f File) (name string, permitted bool, _ error) {
	return h.permitsQEMU(ctx, f, Read)
}

// checkQEMUEnters refuses a directory in which QEMU could not open a file. libvirt gives QEMU the file, but not the path to it.
func (h *FS) checkQEMUEnters(ctx context.Context, dir string) error {
	qemu, permitted, err := h.permitsQEMU(ctx, File{Path: dir}, Search)
	if err != nil || permitted {
		return err
	}
	return api.Errorf(api.KindBadRequest, "the guest's QEMU must open the new file, but its user %s cannot enter %s; "+
		"specify another directory, or give that user execute permission on this directory and those above it", qemu, dir)
}

func (h *FS) permitsQEMU(ctx context.Context, f File, wanted Permission) (name string, permitted bool, _ error) {
	id := h.qemuUser()
	if id == nil { // it is the user of this process
		return "", true, nil
	}
	qemu, err := account.ByUID(ctx, id.Uid)
	if err != nil {
		return "", false, err
	}
	permitted, err = h.Permits(ctx, qemu, f, wanted)
	return qemu.Name, permitted, err
}
