package backupdir

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/limit"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/objects"
)

const (
	// Version is the latest format of manifests. It is written only for chains with a compressed image, which the prune of an
	// earlier release would destroy. All earlier versions are read.
	Version = 3
	// plainVersion is written for all other backups.
	plainVersion = 2
)

// Zstd is the only Compression.Type.
const Zstd = "zstd"

// Compression describes a compressed image.
type Compression struct {
	Type string `json:"type"`
	Data int64  `json:"data"` // bytes before compression
}

const maxVirtualSize = 1 << 61

// Manifest describes a backup. It contains no secrets, and no file names: those follow from the ID.
type Manifest struct {
	Version    int              `json:"version"`
	ID         string           `json:"id"`
	Guest      string           `json:"guest"`
	UUID       string           `json:"uuid"`
	Directory  string           `json:"directory,omitempty"` // name of the subdirectory, unless that is GuestDir(Guest)
	Host       string           `json:"host"`
	Command    string           `json:"command,omitempty"` // key of the command that created it
	Created    time.Time        `json:"created"`
	Running    bool             `json:"running,omitempty"`
	Frozen     bool             `json:"frozen,omitempty"` // by the guest agent
	Disks      []Disk           `json:"disks"`
	Definition Checksum         `json:"definition"`
	State      map[string]State `json:"state,omitempty"` // by gueststate.Location.Name
	// Excluded lists the targets of the disks that were left out on request.
	Excluded []string `json:"excluded,omitempty"`
	// Policy and Due identify the scheduled run that created it.
	Policy string    `json:"policy,omitempty"`
	Due    time.Time `json:"due,omitzero"`
	// OperatorPolicy is that of api.Backup. Release 0.6.0 lacks it and Network, and drops them when it merges the backup.
	OperatorPolicy string `json:"operator_policy,omitempty"`
	// Network has what the interfaces of the guest refer to.
	Network objects.Set `json:"network,omitzero"`
	// Agent is set if the guest agent was connected.
	Agent bool `json:"agent,omitempty"`
	// Registered and HA are the guest's settings in the cluster. Registered is nil in the backups of earlier releases.
	Registered *bool       `json:"registered,omitempty"`
	HA         *api.HAArgs `json:"ha,omitempty"`
	// Omitted, Settings and Cluster are absent before release 0.3.0. An earlier release drops them when it merges the backup.
	Omitted  []api.OmittedDisk `json:"omitted,omitempty"`
	Settings Settings          `json:"settings,omitzero"`
	Cluster  Cluster           `json:"cluster,omitzero"`
	// SHA256 is the checksum of the manifest's file with this value empty.
	SHA256 string `json:"manifest_sha256"`

	// retired is set once a prune has given the backup up, and a merge may have written to its images. They then serve only as backing images.
	retired bool
}

// Settings are those of a guest that are neither in its definition nor in its restart policy.
type Settings struct {
	Protected bool `json:"protected,omitempty"` // against deletion
	NoFreeze  bool `json:"no_freeze,omitempty"`
	// Rules are the placement rules that do not depend on automatic restart.
	Rules api.PlacementRules `json:"rules,omitzero"`
	// Excluded describes the volumes that backup.exclude leaves out.
	Excluded []ExcludedDisk `json:"excluded,omitempty"`
}

// Rules returns the placement rules that were in force.
func (m Manifest) Rules() api.PlacementRules {
	if m.HA == nil {
		return m.Settings.Rules
	}
	return m.Settings.Rules.Changed(api.RuleChange{Hosts: m.HA.Hosts, Apart: m.HA.Apart})
}

// ExcludedDisk is enough to give a guest an empty disk in place of an excluded one.
type ExcludedDisk struct {
	Target      string `json:"target"`
	Bus         string `json:"bus,omitempty"`
	VG          string `json:"vg"`
	VirtualSize int64  `json:"virtual_size"`
	Thin        bool   `json:"thin,omitempty"`
}

// Cluster describes the cluster at the time of a backup.
type Cluster struct {
	// Guests has the UUIDs of all guests on the Hosts, which are those that answered.
	Hosts    []string           `json:"hosts,omitempty"`
	Guests   []string           `json:"guests,omitempty"`
	Policies []api.BackupPolicy `json:"policies,omitempty"`
	// PoliciesUnknown means that the Policies could not be read.
	PoliciesUnknown bool `json:"policies_unknown,omitempty"`
	// Settings has the values from `cluster set`, by name. It is absent before release 0.7.0.
	Settings map[string]string `json:"settings,omitempty"`
	// Access is absent if there were no grants, and before release 0.7.0.
	Access Access `json:"access,omitzero"`
	// Names has those of the Guests, by UUID. It is absent before release 0.4.0.
	Names map[string]string `json:"names,omitempty"`
	// Census takes the place of Hosts, Guests and Names in a large cluster. It is absent before release 0.6.0.
	Census Census `json:"census,omitzero"`
}

// Access has the grants of a cluster.
type Access struct {
	Grants []api.Grant `json:"grants"`
	// VG is the UUID of the volume group that had the record of the cluster.
	VG string `json:"vg"`
}

// Lacks lists the disks that a backup does not contain.
func (m Manifest) Lacks() []api.OmittedDisk {
	all := slices.Clone(m.Omitted)
	for _, target := range m.Excluded {
		if d := (api.OmittedDisk{Target: target, Reason: api.OmittedExcluded}); !slices.Contains(all, d) {
			all = append(all, d)
		}
	}
	return all
}

// Checksum identifies the content of a file.
type Checksum struct {
	Size   int64  `json:"size"`
	SHA256 string `json:"sha256,omitempty"`
	// Blocks takes the place of SHA256 for an image. It is the SHA-256 of the file with its sums.
	Blocks string `json:"blocks,omitempty"`
}

// Disk describes the image of one disk.
type Disk struct {
	Target      string         `json:"target"`
	Source      string         `json:"source"` // "vg/lv" or a path
	Format      string         `json:"format"` // of the source before any snapshot; the image is always qcow2
	Thin        bool           `json:"thin,omitempty"`
	VirtualSize int64          `json:"virtual_size"`
	Encryption  api.Encryption `json:"encryption,omitzero"`
	Parent      string         `json:"parent,omitempty"` // ID of the backup with the backing image
	Reason      string         `json:"reason,omitempty"` // why there is no parent
	Bitmap      string         `json:"bitmap,omitempty"` // tracks the writes to the source since this backup
	Layers      []string       `json:"layers,omitempty"` // names of the images in the source's chain
	Keys        string         `json:"keys,omitempty"`   // digest of the source's LUKS header
	// Identities, which are those of the Layers, and Comparison are absent before release 0.4.0.
	Identities []Identity `json:"identities,omitempty"`
	Comparison Comparison `json:"comparison,omitzero"`
	Checksum
	Compression Compression `json:"compression,omitzero"`
	// Tag is the model.TagDisk of the source. It is absent for a file, and before release 0.4.0.
	Tag string `json:"tag,omitempty"`
	// Merged is the image that is about to replace the increment. The image's header shows whether it has.
	Merged Merged `json:"merged,omitzero"`
}

// Merged describes the image of a parent into which an increment was merged.
type Merged struct {
	Checksum
	Compression Compression `json:"compression,omitzero"`
	Parent      string      `json:"parent,omitempty"`
}

func (d Disk) afterMerge() Disk {
	d.Checksum = d.Merged.Checksum
	d.Compression = d.Merged.Compression
	d.Parent = d.Merged.Parent
	d.Merged = Merged{}
	if d.Parent == "" {
		d.Reason = "earlier backups were merged into it"
	}
	return d
}

// State describes the archive of a gueststate.Item.
type State struct {
	Checksum
	Digest string `json:"digest"`
}

// Encrypted reports whether the image is encrypted.
func (d Disk) Encrypted() bool { return d.Encryption != api.Encryption{} }

// Compressed reports whether the image may have compressed clusters.
func (d Disk) Compressed() bool { return d.Compression.Type != "" }

// DataSize returns an upper bound for the guest data in the image, in bytes.
func (d Disk) DataSize() int64 { return max(d.Size, d.Compression.Data) }

// Disk finds a disk by its target.
func (m Manifest) Disk(target string) (Disk, bool) {
	if i := slices.IndexFunc(m.Disks, func(d Disk) bool { return d.Target == target }); i >= 0 {
		return m.Disks[i], true
	}
	return Disk{}, false
}

// with returns a copy in which a disk is replaced.
func (m Manifest) with(d Disk) Manifest {
	m.Disks = slices.Clone(m.Disks)
	m.Disks[slices.IndexFunc(m.Disks, func(old Disk) bool { return old.Target == d.Target })] = d
	return m
}

func (m Manifest) fileName() string {
	if m.retired {
		return m.ID + retiredSuffix
	}
	return m.ID + manifestSuffix
}

// Attachments returns the files other than images by name.
func (m Manifest) Attachments() map[string]Checksum {
	files := map[string]Checksum{DefinitionName(m.ID): m.Definition}
	for location, s := range m.State {
		files[stateName(m.ID, location)] = s.Checksum
	}
	return files
}

func checksumOf(data []byte) Checksum {
	return Checksum{Size: int64(len(data)), SHA256: fmt.Sprintf("%x", sha256.Sum256(data))}
}

func (m Manifest) validate() error {
	for name := range m.Attachments() {
		if !validID(m.ID) || idOf(name) != m.ID {
			return fmt.Errorf("invalid file name %q", name)
		}
	}
	if !m.Cluster.Census.isValid() {
		return errors.New("invalid checksum of the list of guests")
	}
	seen := map[string]bool{}
	for _, d := range m.Disks {
		switch {
		case idOf(ImageName(m.ID, d.Target)) != m.ID || seen[d.Target]:
			return fmt.Errorf("invalid or repeated disk %q", d.Target)
		case d.Parent != "" && (!validID(d.Parent) || d.Parent >= m.ID):
			return fmt.Errorf("the parent %q of disk %s is not an earlier backup", d.Parent, d.Target)
		case d.Size < 0 || d.Blocks != "" && idOf(sumsName(m.ID, d.Target, d.Checksum)) != m.ID:
			return fmt.Errorf("invalid checksum of disk %s", d.Target)
		case d.VirtualSize <= 0 || d.VirtualSize > maxVirtualSize || d.Format != storage.Raw && d.Format != storage.Qcow2:
			return fmt.Errorf("invalid size or format of disk %s", d.Target)
		case d.Compressed() && (d.Compression.Type != Zstd || d.Encrypted()):
			return fmt.Errorf("invalid compression of disk %s", d.Target)
		}
		seen[d.Target] = true
	}
	return nil
}

// Encode returns the content of the manifest's file.
func (m Manifest) Encode() ([]byte, error) {
	m.SHA256 = ""
	m.Version = max(m.Version, plainVersion)
	if slices.ContainsFunc(m.Disks, Disk.Compressed) {
		m.Version = Version
	}
	data, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return nil, err
	}
	m.SHA256 = checksumOf(append(data, '\n')).SHA256
	data, err = json.MarshalIndent(m, "", "  ")
	return append(data, '\n'), errors.Join(err, m.validate())
}

// Matches reports whether the content of a manifest's file has its checksum.
func (m Manifest) Matches(data []byte) bool {
	return checksumOf(bytes.Replace(data, []byte(m.SHA256), nil, 1)).SHA256 == m.SHA256
}

var errNewer = errors.New("requires a newer virtlvm")

// Decode verifies the content of a manifest's file.
func Decode(id string, data []byte) (m Manifest, err error) {
	if err := limit.JSON(data); err != nil {
		return m, fmt.Errorf("it is damaged: it %w", err)
	}
	switch err := json.Unmarshal(data, &m); {
	case m.Version > Version:
		return m, fmt.Errorf("it has version %d, which %w", m.Version, errNewer)
	case err != nil:
		return m, fmt.Errorf("it is damaged: %w", err)
	case !m.Matches(data):
		return m, errors.New("it is damaged: its checksum does not match")
	case m.ID != id:
		return m, fmt.Errorf("it belongs to backup %q", m.ID)
	}
	return m, m.validate()
}
