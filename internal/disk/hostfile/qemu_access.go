package hostfile

import (
	"context"

	"virtlvm/internal/base/account"
)

// QEMUReads reports whether the user that QEMU runs as, whose name it returns, can read a file as it is.
func (h *FS) QEMUReads(ctx context.Context, f File) (name string, permitted bool, _ error) {
	id := h.qemuUser()
	if id == nil { // it is the user of this process
		return "", true, nil
	}
	qemu, err := account.ByUID(ctx, id.Uid)
	if err != nil {
		return "", false, err
	}
	permitted, err = h.Permits(ctx, qemu, f, Read)
	return qemu.Name, permitted, err
}
