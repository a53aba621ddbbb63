// Package gueststate captures and restores the state that a guest keeps in host files outside its disks: UEFI
// variables, the emulated TPM and the pstore device. The content is secret and must never be logged or journalled.
package gueststate

import (
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/libvirt/domain"
)

// LibvirtDir contains the default locations. libvirt creates its subdirectories on demand.
const LibvirtDir = "/var/lib/libvirt"

// Names of the locations that need special treatment.
const (
	NVRAM = "nvram"
	TPM   = "tpm"
)

// Location is a file or directory that holds state. It does not exist until the guest has been started.
type Location struct {
	Name string `json:"name"` // the same on every host: "nvram", "varstore", "pstore" or "tpm"
	Path string `json:"path"`
	// Persistent is set if the definition asks for the state to outlive it.
	Persistent bool `json:"persistent,omitempty"`
	// Implicit is set if the definition does not mention the state, so the guest may never use the location.
	Implicit bool `json:"-"`
}

// Locations lists where a guest keeps state in files. State on block devices or network storage is omitted.
func Locations(guest *domain.Domain, resolver *domain.Resolver) []Location {
	var all []Location
	for _, disk := range guest.Disks {
		if slices.Contains([]string{NVRAM, "varstore", "pstore"}, disk.Device) {
			source, _ := resolver.Locate(disk.Source) //nolint:errcheck // an undefined pool yields no path
			all = append(all, Location{Name: disk.Target, Path: source.Path})
		}
	}
	if !slices.ContainsFunc(all, func(l Location) bool { return l.Name == NVRAM }) {
		// With <os firmware='efi'>, older versions of libvirt choose the path only at startup.
		all = append(all, Location{Name: NVRAM, Path: LibvirtDir + "/qemu/nvram/" + guest.Name + "_VARS.fd", Implicit: true})
	}
	for _, tpm := range guest.TPMs {
		if tpm.Backend != "emulator" {
			continue
		}
		l := Location{Name: TPM, Path: filepath.Join("/", tpm.SourcePath), Persistent: tpm.Persistent}
		if tpm.SourcePath == "" {
			l.Path = LibvirtDir + "/swtpm/" + guest.UUID // contains tpm1.2 or tpm2
		}
		all = append(all, l)
	}
	return slices.DeleteFunc(all, func(l Location) bool {
		_, isLV, _ := resolver.Resolve(domain.Source{Path: l.Path}) //nolint:errcheck // Capture reports a path that cannot be followed
		return l.Path == "" || isLV || Within(l.Path, "/dev") && !Within(l.Path, "/dev/shm")
	})
}

// OtherUser returns the name of another guest that refers to a path or to something inside it, or "".
func OtherUser(path, uuid string, guests []*domain.Domain, resolver *domain.Resolver) string {
	for _, g := range guests {
		if g.UUID == uuid {
			continue
		}
		if slices.ContainsFunc(Locations(g, resolver), func(l Location) bool { return !l.Implicit && Within(l.Path, path) }) ||
			slices.ContainsFunc(g.Disks, func(d domain.Disk) bool { return Within(d.Source.Path, path) }) {
			return g.Name
		}
	}
	return ""
}

// Within reports whether path is dir or lies inside it.
func Within(path, dir string) bool {
	return strings.HasPrefix(filepath.Clean(path)+"/", filepath.Clean(dir)+"/")
}
