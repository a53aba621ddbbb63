// Package domain determines the logical volumes that a libvirt guest needs. It parses domain XML, resolves paths to
// logical volumes and follows backing chains. It is read-only and does not run LVM.
package domain

import (
	"fmt"
	"slices"

	"virtlvm/internal/base/model"
)

// Domain is a guest as a <domain> document describes it.
type Domain struct {
	Name string // verbatim; any characters, never empty
	UUID string // lower case, with dashes
	// CPUs and Memory (bytes) are those at boot, or 0 if the document has no valid value.
	CPUs   int
	Memory int64
	// Disks lists the storage that may be on a logical volume. It omits empty drives and network, NVMe, vhost-user and
	// directory disks.
	Disks []Disk
	// Saved is set by MarkSaved if the guest has a managed save image.
	Saved bool
	// savedImage is its path, if Saved is set.
	savedImage string
	// Drives lists every <disk> element, including empty and network drives.
	Drives []Drive
	TPMs   []TPM
	// Links are the networks of its interfaces, without repetitions.
	Links []Link
	Panic Panic
	Tags  []string // sorted
	// MigrationBlockers lists the devices and settings that prevent live migration. Only ParseStatus sets it.
	MigrationBlockers []string
	// Power is set only by ParseStatus.
	Power Power
	// Err is set by Definitions.Read for a file that cannot be read or parsed. Only Name is valid then; see
	// Resolver.MayName.
	Err error

	text *string // content of the unparsable file
}

// HasImage reports whether a guest, which may be nil, has one of the paths anywhere in its declared chains.
func (d *Domain) HasImage(paths ...string) bool {
	return d != nil && slices.ContainsFunc(d.Disks, func(disk Disk) bool {
		return slices.ContainsFunc(disk.Images(), func(i Image) bool { return slices.Contains(paths, i.Source.Path) })
	})
}

// Drive is the guest-visible side of a <disk> element.
type Drive struct {
	Target, Bus, Device string
	Empty               bool // no medium
}

// TPM is the backend of a <tpm> element.
type TPM struct {
	Backend, Version       string // "emulator", "passthrough" or "external"; "1.2" or "2.0"
	SourceType, SourcePath string // empty for libvirt's default state directory
	Secret                 string // UUID of the secret that encrypts the state
	Persistent             bool   // the persistent_state attribute
}

// Encryption is an <encryption> element.
type Encryption struct {
	Format  string   `json:"format,omitempty"`
	Engine  string   `json:"engine,omitempty"`
	Secrets []Secret `json:"secrets,omitempty"`
}

// Secret refers to a libvirt secret by UUID or by usage. It never contains the key.
type Secret struct {
	UUID  string `json:"uuid,omitempty"`
	Usage string `json:"usage,omitempty"`
}

// Disk is a <disk> element, or any other part of a guest that refers to storage.
type Disk struct {
	Target string // unique within the guest: "vda", "nvram", "nvdimm-2"
	// Device is "disk", "cdrom", "floppy" or "lun" for a <disk>; otherwise "loader", "nvram", "tpm" and so on.
	Device string
	// Unknown lists unrecognised content of the <disk>, such as "<source><foo>". The hook ignores it; commands that
	// copy or destroy data refuse the disk.
	Unknown       []string
	Transient     bool
	NoSnapshot    bool // snapshot='no'
	Serial        string
	StartupPolicy string
	// Job is the running job, if any. The images that only the job writes have RoleMirror.
	Job Job

	Role  model.Role
	Cache string // the driver's cache mode, "" when not declared
	File  bool   // declared as a file, regardless of its path

	Source Source // the image the guest writes to
	// Backing is the declared chain below Source, nearest first.
	Backing []Source
	// ChainEnd is set if the document terminates the chain explicitly, so no header needs to be read.
	ChainEnd bool

	// Mirror is the target of a running block job, nil without one.
	Mirror         *Source
	MirrorReady    bool // the mirror is synchronized with the disk
	MirrorPivoting bool // QEMU may have switched to it
	MirrorBacking  []Source
	MirrorChainEnd bool
}

const driveDevices = "disk cdrom floppy lun"

// Drive reports whether the disk is a <disk> element.
func (d Disk) Drive() bool { return listed(driveDevices, d.Device) }

// droppable reports whether libvirt may run the guest without the disk if an image is missing. libvirt itself
// decides that from the policy, the device type and whether the guest is booted, restored or migrated.
func (d Disk) droppable() bool {
	return listed("optional requisite", d.StartupPolicy) || d.Device == "nvram-template"
}

// Firmware reports whether the disk is a flash image or the variable store of the guest's firmware.
func (d Disk) Firmware() bool { return listed("loader nvram varstore", d.Target) }

// Source is the location of an image: a path or a volume in a libvirt storage pool. If both are empty, the image is
// outside LVM.
type Source struct {
	Path         string
	Pool, Volume string
	Format       string // "raw", "qcow2", ...; "" if undeclared, which libvirt treats as raw
	// Sliced is set if the image occupies only part of Path, so its header is not at offset 0.
	Sliced bool
	// Data is the external data file of a qcow2 image, which contains the guest's data.
	Data *Source
	// Encryption is nil unless the document declares it.
	Encryption *Encryption `json:",omitempty"`
	// Optional is set for startupPolicy='optional': libvirt boots the guest without the image if it is missing.
	Optional bool `json:",omitempty"`

	written bool // by a block job
}

// Empty reports whether the source has neither a path nor a pool volume.
func (s Source) Empty() bool { return s.Path == "" && s.Pool == "" }

// String names the source in messages.
func (s Source) String() string {
	if s.Path == "" && s.Pool != "" {
		return fmt.Sprintf("volume %q of storage pool %q", s.Volume, s.Pool)
	}
	return fmt.Sprintf("%q", s.Path)
}

// Image is one image of a disk, with its role.
type Image struct {
	Source Source
	Role   model.Role
}

// Images lists all declared images of the disk, including those outside LVM: first the disk and its backing chain,
// then the mirror and its chain.
func (d Disk) Images() []Image {
	var images []Image
	for _, l := range d.lines() {
		for i, s := range l.images {
			images = append(images, expand(s, l.role(i))...)
		}
	}
	return images
}

// line is a chain of images, top first. A disk has one, and another below its mirror.
type line struct {
	top    model.Role
	images []Source
	ended  bool
}

func (l line) role(i int) model.Role {
	if l.images[i].written && (i > 0 || l.top != model.RoleWritable) {
		return model.RoleMirror
	}
	if i == 0 {
		return l.top
	}
	return model.RoleBacking
}

func (d Disk) lines() []line {
	lines := []line{{d.Role, append([]Source{d.Source}, d.Backing...), d.ChainEnd}}
	if d.Mirror != nil {
		lines = append(lines, line{
			model.RoleMirror, append([]Source{*d.Mirror}, d.MirrorBacking...), d.MirrorChainEnd,
		})
	}
	return lines
}

// expand adds an image's data file, which is written whenever the image is.
func expand(s Source, role model.Role) []Image {
	images := []Image{{s, role}}
	if s.Data != nil {
		images = append(images, Image{*s.Data, role})
	}
	return images
}

// local reports whether any image of the disk can be a logical volume.
func (d Disk) local() bool {
	return slices.ContainsFunc(d.Images(), func(i Image) bool { return !i.Source.Empty() })
}
