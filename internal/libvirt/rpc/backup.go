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

// BackupXML returns the document for BeginBackup. libvirt writes clear text unless the target has an <encryption>
// element of its own, and for a raw target it does not supply the default engine.
func BackupXML(disks ...BackupDisk) (string, error) {
	var all libvirtxml.DomainBackupPushDisks
	for _, d := range disks {
		dst := &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: d.To}}
		if isDevice(d.To) && !strings.HasPrefix(d.To, "/dev/shm/") {
			dst = &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: d.To}}
		}
		if e := d.Encryption; e.Format != "" {
			dst.Encryption = &libvirtxml.DomainDiskEncryption{Format: e.Format, Engine: "qemu", Secrets: []libvirtxml.DomainDiskSecret{{Type: "passphrase", UUID: e.UUID, Usage: e.Usage}}}
		}
		disk := libvirtxml.DomainBackupPushDisk{Name: d.Target, Backup: "yes", Driver: &libvirtxml.DomainBackupDiskDriver{Type: d.Format}, Target: dst}
		if d.Since != "" {
			disk.BackupMode, disk.Incremental = "incremental", d.Since
		}
		all.Disks = append(all.Disks, disk)
	}
	return (&libvirtxml.DomainBackup{Push: &libvirtxml.DomainBackupPush{Disks: &all}}).Marshal()
}
