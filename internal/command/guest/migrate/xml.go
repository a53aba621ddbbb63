package migrate

import (
	"context"
	"os"
	"path/filepath"

	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/rpc"
)

// correctedXMLOptions returns the options of 'virsh migrate' that supply corrected XML for a guest whose own XML the
// destination would refuse; see domainedit.Unfit. Other guests need none.
func (k Migration) correctedXMLOptions(ctx context.Context, plan MigrationPlan) ([]string, error) {
	//nolint:errcheck // the XML is returned even with an active job, and a stopped guest has none
	guest, _ := k.Local().Running(plan.Guest)
	if !domainedit.Unfit(guest.XML) {
		return nil, nil
	}

	liveFile, err := k.writeCorrectedXML(ctx, plan, rpc.InGuest)
	if err != nil {
		return nil, err
	}
	if !plan.Persistent {
		return []string{"--xml", liveFile}, nil
	}

	// Without the second file, libvirt would define the guest as it is running.
	definitionFile, err := k.writeCorrectedXML(ctx, plan, rpc.InDefinition)
	if err != nil {
		return nil, err
	}
	return []string{"--xml", liveFile, "--persistent-xml", definitionFile}, nil
}

// writeCorrectedXML saves the corrected XML of the running guest or of its definition, and returns the path of the file.
func (k Migration) writeCorrectedXML(ctx context.Context, plan MigrationPlan, where rpc.Where) (string, error) {
	document, err := k.Virt.Migratable(ctx, plan.UUID, where)
	if err != nil {
		return "", err
	}
	document, err = k.Editor().Finish(ctx, document)
	if err != nil {
		return "", err
	}

	if err := os.MkdirAll(k.xmlDir(plan), 0o700); err != nil {
		return "", err
	}
	file := filepath.Join(k.xmlDir(plan), string(where)+".xml")
	if err := os.WriteFile(file, document, 0o600); err != nil {
		return "", err
	}
	return file, nil
}

// xmlDir returns the directory for the corrected XML of a guest.
func (k Migration) xmlDir(plan MigrationPlan) string {
	return filepath.Join(k.Dirs.Receipts, "xml-"+plan.UUID)
}
