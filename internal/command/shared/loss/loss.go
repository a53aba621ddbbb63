// Package loss determines which storage a guest has lost. Storage counts as lost only if no host has it.
package loss

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/san/lvm"
)

// Manual ends a message about lost storage.
const Manual = "see 'Lost storage' in /usr/share/doc/virtlvm/how-to/recover-from-a-disaster.md"

// Loss is what one guest, or the record of the cluster, lacks. It is part of stored plans.
type Loss struct {
	// Volumes no longer exist, or have extents on a missing LUN.
	Volumes []string `json:"volumes,omitempty"`
	// VGs are missing or lack a LUN, so that none of their volumes can be tagged.
	VGs []string `json:"vgs,omitempty"`
	// Record is set if the record is missing, damaged, or in one of VGs.
	Record bool `json:"record,omitempty"`
}

// Any reports whether anything is lost.
func (l Loss) Any() bool { return len(l.Volumes) > 0 || len(l.VGs) > 0 || l.Record }

// Has reports whether the data of a volume is lost.
func (l Loss) Has(volume string) bool { return slices.Contains(l.Volumes, volume) }

// Strands reports whether a volume is in a VG that cannot be changed.
func (l Loss) Strands(volume string) bool { return slices.Contains(l.VGs, managedlv.VGOf(volume)) }

// Breaks reports whether a disk has lost one of its images.
func (l Loss) Breaks(d lookup.Disk) bool { return slices.ContainsFunc(d.Layers, l.Has) }

// String lists what is lost.
func (l Loss) String() string {
	parts := slices.Clone(l.Volumes)
	if l.Record {
		parts = append(parts, "the record")
	}
	if len(parts) == 0 {
		return "a LUN of " + strings.Join(l.VGs, " and ")
	}
	return strings.Join(parts, ", ")
}

// VolumesOf names the volumes in the chains of some disks.
func VolumesOf(disks []lookup.Disk) (names []string) {
	for _, d := range disks {
		for _, image := range d.Layers {
			if image != "" && !strings.HasPrefix(image, "/") {
				names = append(names, image)
			}
		}
	}
	return api.SortedSet(names)
}

// Assess returns what no host has of a guest's record and volumes. It fails if another host has, or may have, something
// that this one lacks.
func Assess(ctx context.Context, d deps.Deps, uuid string, volumes []string) (Loss, error) {
	lost, err := Observe(ctx, d, uuid, volumes)
	if err != nil || !lost.Any() {
		return Loss{}, err
	}
	CatchUp(ctx, d)
	if err := lost.askHosts(ctx, d, uuid); err != nil {
		return Loss{}, err
	}
	return lost, nil
}

// CatchUp surveys the VGs if the hosts cannot be listed, because the last survey may include a VG that has been lost since.
func CatchUp(ctx context.Context, d deps.Deps) {
	if _, _, err := d.Engine.Membership(ctx); err != nil {
		d.Lockspaces.Survey(ctx)
	}
}

// Renew replaces the record if it is lost. A new one is created in vg.
func (l Loss) Renew(ctx context.Context, d deps.Deps, w activation.Owner, uuid, name, vg string) error {
	if !l.Record {
		return nil
	}
	return d.Registry.Renew(ctx, w, record.Replacement{UUID: uuid, Name: name, VG: vg, LostVGs: l.VGs})
}

// Refuge returns the intact VG with the most free space.
func Refuge(ctx context.Context, d deps.Deps) (string, error) {
	managed, err := d.Engine.ManagedVGs(ctx, "")
	if err != nil {
		return "", err
	}
	groups, err := d.Engine.Groups(ctx)
	if err != nil {
		return "", err
	}
	var best lvm.VG
	for _, g := range groups {
		takesVolumes := slices.Contains(managed, g.Name) && g.MissingPVs == 0 && !d.Engine.Evacuating(ctx, g.Name)
		if takesVolumes && g.Free > best.Free {
			best = g
		}
	}
	if best.Name == "" {
		return "", refuse.Unsupported("no volume group has all its LUNs and free space; create or repair one first; %s", Manual)
	}
	return best.Name, nil
}

// Observe returns what this host lacks, which proves no loss.
func Observe(ctx context.Context, d deps.Deps, uuid string, volumes []string) (lost Loss, _ error) {
	groups, err := d.Engine.Groups(ctx)
	if err != nil {
		return lost, fmt.Errorf("cannot list the volume groups: %w", err)
	}
	for _, name := range volumes {
		v, err := d.Engine.Lookup(ctx, name)
		if api.KindOf(err) == api.KindOutOfScope {
			continue
		}
		if err != nil && api.KindOf(err) != api.KindNotFound {
			return lost, err
		}
		if err != nil || onMissingLUN(v) {
			lost.Volumes = append(lost.Volumes, name)
		}
		if inventory.IsMissingVG(err) || lacksLUN(groups, managedlv.VGOf(name)) {
			lost.VGs = append(lost.VGs, managedlv.VGOf(name))
		}
	}

	err = lost.observeRecord(ctx, d, uuid, groups)
	lost.VGs = api.SortedSet(lost.VGs)
	return lost, err
}

func (l *Loss) observeRecord(ctx context.Context, d deps.Deps, uuid string, groups []lvm.VG) error {
	rec, readErr := d.Records().Read(ctx, uuid, "")
	if readErr == nil && !lacksLUN(groups, rec.Volume.VG) {
		return nil
	}

	// The last listing of a missing VG ends with the daemon, and only a registered guest has a note of its VG.
	for _, v := range d.Engine.CachedTagged(model.TagRecord + uuid) {
		_, err := d.Engine.Lookup(ctx, v.Name())
		if inventory.IsMissingVG(err) || lacksLUN(groups, v.VG) {
			l.Record = true
			l.VGs = append(l.VGs, v.VG)
		}
	}
	if vg := d.Registry.Stranded(ctx, uuid); vg != "" {
		l.Record = true
		l.VGs = append(l.VGs, vg)
	}
	if l.Record || record.IsLost(readErr) {
		l.Record = true
		return nil
	}
	if !errors.Is(readErr, record.ErrNone) {
		return readErr
	}
	l.Record = len(l.VGs) > 0 || d.Registry.LostRegistration(ctx, uuid).Registered // a missing VG may have one
	return nil
}

func onMissingLUN(v model.Volume) bool {
	_, found := lvm.OffsetOn(v, "")
	return found
}

func lacksLUN(groups []lvm.VG, vg string) bool {
	return slices.ContainsFunc(groups, func(g lvm.VG) bool { return g.Name == vg && g.MissingPVs > 0 })
}
