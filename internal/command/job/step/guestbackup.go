package step

import (
	"context"

	"virtlvm/internal/backup/diskbackup"
	"virtlvm/internal/libvirt/rpc"
)

type guestBackup struct {
	diskbackup.Request
	Freeze  bool   `json:"freeze"`
	QEMUDir string `json:"qemu_dir"`
}

// GuestBackupStep returns a step that copies the disks of a guest and commits the backup. freeze is as in BackupStep,
// and qemuDir as in hostfile.FS.
func GuestBackupStep(r diskbackup.Request, freeze bool, qemuDir string) []string {
	return commandLine("guest-backup", &guestBackup{r, freeze, qemuDir})
}

func (s *guestBackup) run(ctx context.Context, h Host) error {
	h.Files.QEMUDir = s.QEMUDir
	push := func(ctx context.Context, disks []rpc.BackupDisk, prepare func() error) (frozen bool, err error) {
		b := backup{UUID: s.Manifest.UUID, Freeze: s.Freeze, prepare: prepare}
		if b.XML, err = rpc.BackupXML(disks...); err == nil {
			err = b.run(ctx, h)
		}
		return b.frozen, err
	}
	return diskbackup.Job{Request: s.Request, Files: h.Files, Libvirt: h.Libvirt, Push: push, Progress: h.Stdout, Warn: h.log}.Run(ctx)
}
