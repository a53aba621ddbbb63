package fakevirt

import (
	"errors"

	"libvirt.org/go/libvirtxml"
)

// Flags of libvirt's API (virDomainMigrateFlags).
const (
	flagLive           = 0x1
	flagP2P            = 0x2
	flagTunnelled      = 0x4
	flagPersistDest    = 0x8
	flagUndefineSource = 0x10
	flagPaused         = 0x20
	flagNonSharedDisk  = 0x40
	flagUnsafe         = 0x200
	flagProtection     = 0x100 // set by the client library, for the source alone
	flagOffline        = 0x400
	flagPostCopy       = 0x8000
)

func (o MigrateOptions) flags() uint {
	var flags uint
	for flag, set := range map[uint]bool{
		flagLive: !o.Offline, flagOffline: o.Offline, flagP2P: o.P2P, flagTunnelled: o.Tunnelled,
		flagPersistDest: o.Persistent, flagUndefineSource: o.UndefineSource, flagPaused: o.Suspend,
		flagNonSharedDisk: o.CopyStorageAll, flagPostCopy: o.PostCopy, flagUnsafe: o.Unsafe, flagProtection: !o.P2P,
	} {
		if set {
			flags |= flag
		}
	}
	return flags
}

// unsafe is libvirt's check for disks that cannot migrate safely (qemuMigrationSrcIsSafe). The fake treats every file
// as local.
func (o MigrateOptions) unsafe(dom *libvirtxml.Domain, oldQEMU bool) error {
	if o.Unsafe || o.Offline || o.CopyStorageAll {
		return nil
	}
	for _, d := range disksOf(dom) {
		if d.Source == nil || d.ReadOnly != nil || d.Device == "cdrom" {
			continue
		}
		cache := ""
		if d.Driver != nil {
			cache = d.Driver.Cache
		}
		switch {
		case d.Source.File != nil:
			return errors.New("Unsafe migration: Migration without shared storage is unsafe") //nolint:staticcheck // libvirt's words
		case d.Source.Network != nil, d.Shareable != nil, cache == "none", cache == "directsync", !oldQEMU:
		default:
			return errors.New("Unsafe migration: Migration may lead to data corruption if disks use cache other than none or directsync") //nolint:staticcheck // libvirt's words
		}
	}
	return nil
}

// refused rejects post-copy for a guest that is not running. The fake does not validate other combinations of options.
func (o MigrateOptions) refused(paused bool) error {
	if o.PostCopy && (o.Offline || o.Suspend || paused) {
		return errors.New("argument unsupported: post-copy migration is not supported with non-live or paused migration")
	}
	return nil
}
