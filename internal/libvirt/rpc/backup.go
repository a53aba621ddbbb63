package rpc

import (
	"strings"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
)

// BackupDisk is a disk of a push backup, and the existing image that receives it.
type BackupDisk struct {
	Target     string
	To, Format string
	Encryption api.Encryption
	Since      string // the checkpoint of an incremental backup
}

// backupStore describes an image that a backup writes. libvirt writes clear text unless that has an <encryption> element
// of its own, and for a raw one it does not supply the default engine.
func backupStore(path string, e api.Encryption) *libvirtxml.DomainDiskSource {
	store := &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: path}}
	if isDevice(path) && !strings.HasPrefix(path, "/dev/shm/") {
		store = &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: path}}
	}
	if e.Format != "" {
		store.Encryption = &libvirtxml.DomainDiskEncryption{Format: e.Format, Engine: "qemu", Secrets: []libvirtxml.DomainDiskSecret{{Type: "passphrase", UUID: e.UUID, Usage: e.Usage}}}
	}
	return store
}

// BackupXML returns the document with which BeginBackup copies disks.
func BackupXML(disks ...BackupDisk) (string, error) {
	push := libvirtxml.DomainBackupPush{Disks: &libvirtxml.DomainBackupPushDisks{}}
	for _, d := range disks {
		disk := libvirtxml.DomainBackupPushDisk{
			Name: d.Target, Backup: "yes", Driver: &libvirtxml.DomainBackupDiskDriver{Type: d.Format}, Target: backupStore(d.To, d.Encryption),
		}
		if d.Since != "" {
			disk.BackupMode, disk.Incremental = "incremental", d.Since
		}
		push.Disks.Disks = append(push.Disks.Disks, disk)
	}
	return (&libvirtxml.DomainBackup{Push: &push}).Marshal()
}

// PullDisk is a disk of a pull backup.
type PullDisk struct {
	Target     string
	Export     string // names the NBD export and its bitmap
	Scratch    string // an existing qcow2 image
	Encryption api.Encryption
	Since      string // the checkpoint of an incremental backup
}

// PullXML returns the document with which BeginBackup exports disks on a Unix socket until AbortJob.
func PullXML(socket string, disks ...PullDisk) (string, error) {
	pull := libvirtxml.DomainBackupPull{
		Server: &libvirtxml.DomainBackupPullServer{UNIX: &libvirtxml.DomainBackupPullServerUNIX{Socket: socket}},
		Disks:  &libvirtxml.DomainBackupPullDisks{},
	}
	for _, d := range disks {
		disk := libvirtxml.DomainBackupPullDisk{
			Name: d.Target, Backup: "yes", ExportName: d.Export,
			Driver: &libvirtxml.DomainBackupDiskDriver{Type: "qcow2"}, Scratch: backupStore(d.Scratch, d.Encryption),
		}
		if d.Since != "" {
			disk.BackupMode, disk.Incremental, disk.ExportBitmap = "incremental", d.Since, d.Export
		}
		pull.Disks.Disks = append(pull.Disks.Disks, disk)
	}
	return (&libvirtxml.DomainBackup{Pull: &pull}).Marshal()
}
