// Package guestfiles lists and extracts the files of a guest's disks. Three processes take part:
//
//	virtlvmd --Client--> a job, as root --Relay--> a Reader, in a Sandbox --> the appliance of libguestfs
//
// The job exports the verified disks. Only the appliance's kernel interprets their file systems, and only the Reader talks to it.
package guestfiles

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/guestfs"
)

// The memory of the appliance, in MiB. By default, LUKS2 takes up to 1 GiB to derive a key.
const (
	memory         = 1024
	memoryWithKeys = 2560
)

const typeLUKS = "crypto_LUKS"

// Appliance is guestfs.Appliance.
type Appliance interface {
	Launch(drives []guestfs.Drive, memory int) error
	Devices() ([]string, error)
	Type(device string) (string, error)
	UUID(device string) (string, error)
	Label(device string) (string, error)
	Unlock(device, key, name string) error
	ScanLVM() error
	ActivateLVM() error
	Filesystems() (map[string]string, error)
	Subvolumes(dir string) (all []guestfs.Subvolume, defaultID uint64, _ error)
	Tags(device string) (map[string]string, error)
	ArrayUUID(device string) (string, error)
	Mount(device, dir string) error
	UnmountAll() error

	Resolve(path string) (string, error)
	Stat(path string) (guestfs.Stat, error)
	Stats(dir string, names []string) ([]guestfs.Stat, error)
	Names(dir string) ([]string, error)
	Target(path string) (string, error)
	Attributes(path string) (map[string]string, error)
	Download(path string, to io.Writer) error
}

// Reader answers the requests of one session.
type Reader struct {
	Appliance Appliance
	Drives    []guestfs.Drive

	filesystems []api.GuestFilesystem
	obstacles   []string // see findObstacles
	survey      *survey  // nil until the operating system is needed
	tree        *tree    // nil until something is mounted
}

// open boots the appliance, and finds the file systems.
func (r *Reader) open(keys []string) ([]api.GuestFilesystem, error) {
	size := memory
	if len(keys) > 0 {
		size = memoryWithKeys
	}
	if err := r.Appliance.Launch(r.Drives, size); err != nil {
		reason, _, _ := strings.Cut(err.Error(), "\n")
		return nil, api.Errorf(api.KindUnsupported, "libguestfs cannot start (%s); check that a kernel is installed in /boot, "+
			"and that /var/cache has 1 GiB free", strings.TrimSuffix(reason, "."))
	}
	locked, err := r.unlockAll(keys)
	if err != nil {
		return nil, fmt.Errorf("cannot examine the devices: %w", err)
	}
	r.obstacles, err = r.findObstacles()
	if err != nil {
		return nil, fmt.Errorf("cannot examine the devices: %w", err)
	}
	types, err := r.filesystemTypes()
	if err != nil {
		return nil, err
	}

	r.filesystems = []api.GuestFilesystem{}
	for _, device := range slices.Sorted(maps.Keys(types)) {
		if slices.Contains([]string{"swap", "unknown", typeLUKS}, types[device]) {
			continue
		}
		label, _ := r.Appliance.Label(device) //nolint:errcheck // it only helps people choose, and not every type has one
		r.filesystems = append(r.filesystems, api.GuestFilesystem{Device: device, Type: types[device], Label: label})
	}
	for _, device := range locked {
		r.filesystems = append(r.filesystems, api.GuestFilesystem{Device: device, Type: typeLUKS, Locked: true})
	}
	return r.filesystems, nil
}

// unlockAll opens the LUKS devices, also those in logical volumes inside others. It returns those that stay locked.
func (r *Reader) unlockAll(keys []string) (locked []string, _ error) {
	seen := map[string]bool{}
	for {
		_ = r.Appliance.ActivateLVM() //nolint:errcheck // it fails for the volumes that lack a part, which findObstacles names
		encrypted, err := r.encryptedDevices(seen)
		if err != nil {
			return nil, err
		}
		hasOpened := false
		for _, device := range encrypted {
			uuid, err := r.Appliance.UUID(device)
			if err != nil {
				return nil, err
			}
			if slices.ContainsFunc(keys, func(key string) bool { return r.Appliance.Unlock(device, key, mapperName(uuid)) == nil }) {
				hasOpened = true
			} else {
				locked = append(locked, device)
			}
		}
		if !hasOpened {
			return locked, nil
		}
		if err := r.Appliance.ScanLVM(); err != nil {
			return nil, err
		}
	}
}

// mapperName is the name of an open LUKS device. Enterprise Linux uses the same.
func mapperName(uuid string) string { return "luks-" + uuid }

// encryptedDevices returns the LUKS devices among those that it has not seen yet.
func (r *Reader) encryptedDevices(seen map[string]bool) ([]string, error) {
	devices, err := r.Appliance.Devices()
	if err != nil {
		return nil, err
	}
	var encrypted []string
	for _, device := range devices {
		if seen[device] {
			continue
		}
		content, err := r.Appliance.Type(device)
		if err != nil {
			continue // a logical volume is inactive while one of its physical volumes is locked or absent
		}
		seen[device] = true
		if content == typeLUKS {
			encrypted = append(encrypted, device)
		}
	}
	return encrypted, nil
}

// unreadable describes the failure of a call for a path.
func unreadable(path string, err error) error {
	if errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ENOTDIR) {
		return api.Errorf(api.KindNotFound, "%q does not exist; list its directory, or select another backup", path)
	}
	return api.Errorf(api.KindUnsupported, "cannot read %q: %v; select other files or another backup", path, err)
}

// printable escapes what a guest's names could do to a terminal or a log.
func printable(text string) string {
	var escaped strings.Builder
	for _, r := range text {
		if strconv.IsPrint(r) {
			escaped.WriteRune(r)
		} else {
			escaped.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return escaped.String()
}
