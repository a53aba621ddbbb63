package migration

import (
	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/running"
)

// admitTPM refuses a migration that would overwrite the guest's TPM state. The destination checks that too.
func (src *Source) admitTPM(g running.Guest) error {
	doc, err := src.Tracker.ReadStatus(g)
	if err != nil {
		return err
	}
	if why := src.Preflight.Disks.Resolver.TPMBlocker(doc.Domain); why != "" {
		return api.NewError(api.KindUnsupported, why)
	}
	return nil
}
