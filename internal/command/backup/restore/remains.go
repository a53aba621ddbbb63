package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// Remains are what is left of a guest that no live host defines. It may have been deleted, undefined, or be on a host that is down,
// and its volumes may have been snapshotted or moved since its backup. They are part of stored plans.
type Remains struct {
	Disks []survivor `json:"disks,omitempty"`
	// Detached lists the targets of the disks in the backup that the guest no longer had.
	Detached []string `json:"detached,omitempty"`
	// Unplaced are the volumes that may have been further disks of the guest.
	Unplaced []string `json:"unplaced,omitempty"`
	// Host is down, and has the guest's definition.
	Host string `json:"host,omitempty"`
	// Doubt says why the guest cannot be defined on its volumes, if so.
	Doubt string `json:"doubt,omitempty"`
}

// survivor is the volume with the newest data of a disk.
type survivor struct {
	Target string         `json:"target"`
	Volume command.Target `json:"volume"`
	Size   int64          `json:"size,omitempty"`  // as the guest sees it
	Chain  []api.Image    `json:"chain,omitempty"` // top first
	// Own is false for a disk that may have been kept for another purpose, which a restore leaves as it is.
	Own bool `json:"own,omitempty"`
	// ByName is set if only its name connects the volume with the guest, so that it may be another one.
	ByName bool `json:"by_name,omitempty"`
	// Added is set if the definition in the backup lacks the disk.
	Added bool `json:"added,omitempty"`
	// Layer is set for the top layer of snapshots, for which the record accounts.
	Layer bool `json:"layer,omitempty"`
}

// HasVolumes reports whether a volume may have newer data than the backup.
func (r Remains) HasVolumes() bool { return len(r.Disks) > 0 || r.Doubt != "" }

// OwnsVolumes reports whether a restore would take such a volume from the guest.
func (r Remains) OwnsVolumes() bool {
	return r.Doubt != "" || slices.ContainsFunc(r.Disks, func(s survivor) bool { return s.Own })
}

// Offer tells of the volumes, and how to keep their data. a is the request to restore the guest.
func (r Remains) Offer(a api.BackupRestoreArgs) api.Text {
	if r.Doubt != "" {
		return api.Textf("its volumes may have newer data than the backup, but it cannot be defined on them: %s", r.Doubt)
	}
	remedy := api.Advise("virtlvm backup restore %s --keep-disks", a.Guest)
	if a.Remote != "" {
		remedy = api.Advise("virtlvm backup restore %s --keep-disks --remote %s", a.Guest, a.Remote)
	} else if a.Dir != "" {
		remedy = api.Advise("virtlvm backup restore %s --keep-disks --dir %s", a.Guest, a.Dir)
	}
	return api.Textf("its volumes still exist, and may have newer data than the backup (%s); to define the guest on them instead, run %s",
		strings.Join(volumesOf(r.Disks), ", "), remedy)
}

func volumesOf(survivors []survivor) (names []string) {
	for _, s := range survivors {
		names = append(names, s.Volume.Name)
	}
	return names
}

func (r Remains) find(v model.Volume) (survivor, bool) {
	i := slices.IndexFunc(r.Disks, func(s survivor) bool { return s.Volume.Volume == v.ID })
	if i < 0 {
		return survivor{}, false
	}
	return r.Disks[i], true
}

func (r Remains) owns(v model.Volume) bool {
	s, _ := r.find(v)
	return s.Own
}

// search collects the Remains of one guest.
type search struct {
	deps.Deps
	Remains
	backup backupdir.Manifest
	then   *domain.Domain // the definition in the backup
	bus    string         // for a disk that this definition lacks
	last   guestcheck.AbsentGuest
	tree   *chain.Tree
	all    []model.Volume
	disks  model.Disks
}

// FindRemains looks for the volumes of the guest in a backup, which has a definition. No live host may define that guest.
func FindRemains(ctx context.Context, d deps.Deps, m backupdir.Manifest, definition []byte) (Remains, error) {
	then, err := domain.Parse(definition)
	if err != nil {
		return Remains{}, refuse.Unsupported("cannot use the definition in backup %s: %v", m.ID, err)
	}
	hardware, err := domainedit.ReadHardware(nil, definition)
	if err != nil {
		return Remains{}, err
	}
	if err := checkKnown(ctx, d, m); err != nil {
		return Remains{}, err
	}
	all, err := d.Engine.ManagedVolumes(ctx)
	if err != nil {
		return Remains{}, err
	}
	s := &search{Deps: d, backup: m, then: then, last: d.Absences().Find(ctx, m.UUID), all: all, disks: model.DisksOf(all)}
	s.bus = hardware.DiskBus("")
	if !d.Engine.Removed(s.last.Host) {
		s.Remains.Host = s.last.Host
	}
	if err := s.readRecord(ctx); err != nil {
		return Remains{}, err
	}

	for _, saved := range s.savedDisks() {
		s.addSaved(ctx, saved)
	}
	s.addLater(ctx)
	return s.Remains, ctx.Err()
}

// checkKnown fails unless it is certain whether each source of a backup still exists.
func checkKnown(ctx context.Context, d deps.Deps, m backupdir.Manifest) error {
	for _, saved := range m.Disks {
		_, err := d.Engine.Lookup(ctx, saved.Source)
		isAbsent := slices.Contains([]api.Kind{api.KindNotFound, api.KindOutOfScope, api.KindBadRequest}, api.KindOf(err))
		if err != nil && !isAbsent {
			return api.Errorf(api.KindOf(err), "it is unknown whether %s still exists: %v", saved.Source, err)
		}
	}
	return nil
}

func (s *search) doubt(format string, args ...any) {
	s.Doubt = cmp.Or(s.Doubt, fmt.Sprintf(format, args...))
}

// readRecord reads the snapshots. After an interrupted command, the tags may not show which volume has the newest data.
func (s *search) readRecord(ctx context.Context) error {
	rec, err := s.Records().Read(ctx, s.backup.UUID, "")
	if err != nil && !errors.Is(err, record.ErrNone) && !record.IsLost(err) {
		return err
	}
	s.tree, err = record.Snapshots.Read(rec)
	if err != nil {
		return err
	}
	intent, err := rec.Unfinished()
	if intent.Command != "" && intent.Kind != api.KindBackupRestore {
		s.doubt("command %s (%s) was interrupted on %s, which must return to finish it", intent.Command, intent.Kind, intent.Host)
	}
	return err
}

// savedDisks returns the disks in the backup, and the source of each one that it has left out on request.
func (s *search) savedDisks() []backupdir.Disk {
	saved := slices.Clone(s.backup.Disks)
	for _, d := range s.then.Disks {
		if slices.Contains(s.backup.Excluded, d.Target) {
			saved = append(saved, backupdir.Disk{Target: d.Target, Source: s.Local().ImageName(d.Source)})
		}
	}
	return saved
}

// named returns the volume with a name, or the zero value.
func (s *search) named(name string) model.Volume {
	if i := slices.IndexFunc(s.all, func(v model.Volume) bool { return v.Name() == name }); i >= 0 {
		return s.all[i]
	}
	return model.Volume{}
}

// isReported reports whether the guest's last definition has a volume of the same disk.
func (s *search) isReported(v model.Volume) bool {
	isNamed := func(part model.Volume) bool { return slices.Contains(s.last.Volumes, part.Name()) }
	return len(s.last.Volumes) > 0 && slices.ContainsFunc(s.disks.Volumes(s.disks.Of(v).ID), isNamed)
}

// isTied reports whether the tags of a volume name the guest.
func (s *search) isTied(v model.Volume) bool {
	uuid := s.backup.UUID
	return s.disks.Of(v).Owner == uuid || v.HasTag(model.TagLayer+uuid) || v.HasTag(model.TagExcluded+uuid)
}

// identityOf returns the ID of the disk that has the target of a saved one now, or "". A name alone may have been used again.
func (s *search) identityOf(saved backupdir.Disk) string {
	for _, d := range s.last.Disks {
		if v := s.named(d.Top); d.Target == saved.Target && v.LV != "" {
			return s.disks.Of(v).ID
		}
	}
	identity, isRecorded := model.ParseDisk(saved.Tag)
	if isRecorded && len(s.disks.Volumes(identity.ID)) > 0 {
		return identity.ID
	}

	v := s.named(saved.Source)
	_, isInBackup := s.backup.Disk(saved.Target)
	predatesIdentities := isInBackup && !isRecorded
	if v.LV != "" && (predatesIdentities || s.isTied(v) || s.isReported(v)) {
		return s.disks.Of(v).ID
	}
	return ""
}

// topsOf returns the volumes that claim to have the newest data of a disk. An overlay that virsh has added may lack its identity.
func (s *search) topsOf(ctx context.Context, id string) []model.Volume {
	tops := s.disks.Current(id)
	if len(tops) > 0 {
		return tops
	}
	var overlays []string
	for _, v := range s.disks.Volumes(id) {
		if v.Frozen() {
			overlays = append(overlays, s.Engine.Describe(ctx, v, "").Overlays...)
		}
	}
	for _, name := range api.SortedSet(overlays) {
		if v := s.named(name); v.Current() && s.disks.Of(v).Owner == "" {
			tops = append(tops, v)
		}
	}
	return tops
}

// addSaved follows a disk of the backup to its newest volume.
func (s *search) addSaved(ctx context.Context, saved backupdir.Disk) {
	id := s.identityOf(saved)
	if id == "" {
		return
	}
	tops := s.topsOf(ctx, id)
	if len(tops) > 1 {
		s.doubt("several volumes claim to be disk %s (%s)", saved.Target, strings.Join(model.Names(tops), ", "))
		return
	}
	if len(tops) == 0 {
		if slices.ContainsFunc(s.disks.Volumes(id), model.Volume.Frozen) {
			s.doubt("only outdated layers are left of disk %s", saved.Target)
		}
		return
	}

	v := tops[0]
	_, hasOtherTarget := s.find(v)
	wasDetached := s.last.Host != "" && v.HasTag(model.TagGuest+s.backup.UUID) && !s.isReported(v)
	if hasOtherTarget || wasDetached {
		s.Detached = append(s.Detached, saved.Target)
		return
	}
	s.add(ctx, saved, v)
}

// addLater adds the disks that the guest has got since the backup. Those that its last definition names keep their targets.
func (s *search) addLater(ctx context.Context) {
	for _, d := range s.last.Disks {
		v := s.named(d.Top)
		if v.LV == "" {
			continue
		}
		if tops := s.topsOf(ctx, s.disks.Of(v).ID); len(tops) == 1 && s.isFurther(tops[0]) {
			s.add(ctx, backupdir.Disk{Target: s.freeTarget(d.Target)}, tops[0])
		}
	}

	for _, v := range s.all {
		mayBeADisk := s.isTied(v) || slices.Contains(s.last.Volumes, v.Name())
		if !mayBeADisk || !s.isFurther(v) {
			continue
		}
		mayBeDetached := v.HasTag(model.TagGuest+s.backup.UUID) || s.tree.Detached(managedlv.Device(v.Name()))
		switch {
		case len(s.last.Disks) == 0 && s.isTied(v) && !mayBeDetached:
			s.add(ctx, backupdir.Disk{Target: s.freeTarget("")}, v)
		case len(s.last.Disks) == 0 || (s.isTied(v) && !mayBeDetached):
			s.Unplaced = append(s.Unplaced, v.Name())
		}
	}
}

// isFurther reports whether a volume is a writable disk that is not accounted for yet.
func (s *search) isFurther(v model.Volume) bool {
	_, isKnown := s.find(v)
	isShared := func(d domain.Disk) bool {
		return d.Role != model.RoleWritable && s.Local().ImageName(d.Source) == v.Name()
	}
	return !isKnown && startable(v) && !v.HasTag(model.TagMedium) && !slices.ContainsFunc(s.then.Disks, isShared)
}

// add notes the newest volume of a disk, unless that has passed to another guest or is lost.
func (s *search) add(ctx context.Context, saved backupdir.Disk, v model.Volume) {
	owner := s.disks.Of(v).Owner
	isOwn := s.isReported(v) || owner == "" || owner == s.backup.UUID
	atBackup, _ := model.ParseDisk(saved.Tag)
	isGivenAway := !isOwn && owner != model.DiskIndependent && owner != atBackup.Owner
	if isGivenAway || v.Template() || v.CheckPresent() != nil {
		return
	}
	content := s.Engine.Describe(ctx, v, s.formatOf(v))
	if slices.ContainsFunc(content.Uses, func(u api.VolumeUse) bool { return u.UUID != s.backup.UUID }) {
		return
	}

	images, err := s.chainOf(content, saved)
	if err != nil {
		s.doubt("%v", err)
	}
	s.Disks = append(s.Disks, survivor{
		Target: saved.Target, Volume: command.VolumeTarget(v, false), Size: content.VirtualSize(), Chain: images, Own: isOwn,
		Added:  !slices.ContainsFunc(s.then.Disks, func(d domain.Disk) bool { return d.Target == saved.Target }),
		ByName: saved.Tag == "" && !s.isTied(v) && !s.isReported(v),
		Layer:  v.HasTag(model.TagLayer + s.backup.UUID),
	})
}
