package restore

import (
	"fmt"
	"testing"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/command/shared/copies/copytest"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
)

func TestPlansOfRestoredDisks(t *testing.T) {
	k := restorer{Deps: copytest.Deps()}
	luks := api.Encryption{Format: storage.LUKS}
	sources := []struct {
		name string
		backupdir.Disk
	}{
		{"raw", backupdir.Disk{Format: storage.Raw}},
		{"qcow2", backupdir.Disk{Format: storage.Qcow2}},
		{"qcow2-luks", backupdir.Disk{Format: storage.Qcow2, Encryption: luks}},
		{"thin", backupdir.Disk{Format: storage.Qcow2, Thin: true}},
		{"thin-luks", backupdir.Disk{Format: storage.Qcow2, Thin: true, Encryption: luks}},
	}
	var answers copytest.Answers
	for _, src := range sources {
		src.VirtualSize = copytest.Virtual
		image := backupdir.Link{Disk: src.Disk, File: hostfile.File{Path: "/backups/vda.qcow2", Size: copytest.Data}}
		chain := backupdir.Chain{Disk: src.Disk, Images: []backupdir.Link{image}}
		for _, mode := range []string{"as it was", "thin", "thick", "start", "seed"} {
			args := api.BackupRestoreArgs{Thin: mode == "thin", Thick: mode == "thick", Start: mode == "start"}
			request := fmt.Sprint(src.name, ", ", mode)
			d, err := k.planDisk(t.Context(), args, chain, "vg/new", mode == "seed")
			if err != nil {
				answers.Add(request, err, "")
				continue
			}
			spec, err := k.volumeSpec(t.Context(), d, chain, plan{AllowDamaged: true}) // which is not measured
			answers.Add(request, err, "%s, thin %t, overlay %t, planned %d, created %d, tags %v",
				d.Format, d.Thin, d.Overlay, d.Need, spec.Size, spec.Tags)
		}
	}
	answers.Check(t)
}
