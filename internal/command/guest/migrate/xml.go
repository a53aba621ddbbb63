package migrate

import (
	"context"
	"os"
	"path/filepath"

	"virtlvm/internal/libvirt/domain/derive"
	"virtlvm/internal/libvirt/rpc"
)

// finishedXML returns the options of 'virsh migrate' for a guest whose own XML the destination would refuse; see derive.Unfit.
func (k Migration) finishedXML(ctx context.Context, p MigrationPlan) (options []string, _ error) {
	//nolint:errcheck // the XML is returned even with an active job, and a stopped guest has none
	if g, _ := k.Local().Running(p.Guest); !derive.Unfit(g.XML) {
		return nil, nil
	}
	add := func(option string, where rpc.Where) error {
		doc, err := k.Virt.Migratable(ctx, p.UUID, where)
		if err == nil {
			doc, err = k.Updater().Finish(ctx, doc)
		}
		if err == nil {
			err = os.MkdirAll(k.xmlDir(p), 0o700)
		}
		if err != nil {
			return err
		}
		file := filepath.Join(k.xmlDir(p), string(where)+".xml")
		options = append(options, option, file)
		return os.WriteFile(file, doc, 0o600)
	}
	err := add("--xml", rpc.InGuest)
	if err == nil && p.Persistent { // otherwise libvirt would define the guest as it is running
		err = add("--persistent-xml", rpc.InDefinition)
	}
	return options, err
}

func (k Migration) xmlDir(p MigrationPlan) string {
	return filepath.Join(k.Dirs.Receipts, "xml-"+p.UUID)
}
