package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/intents"
	"virtlvm/internal/command/shared/loss"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// undoPlan is the stored plan of backup.undo.
type undoPlan struct {
	Name    string `json:"name"`
	UUID    string `json:"uuid"`
	Restore string `json:"restore"` // the key of that command
	Backup  string `json:"backup"`
	// Previous are the volumes that the guest gets back, and Restored those that they supersede.
	Previous []command.Target `json:"previous,omitempty"`
	Restored []command.Target `json:"restored,omitempty"`
	// Dropped are the other volumes that the guest has got since the restore.
	Dropped []command.Target `json:"dropped,omitempty"`
	// Drives replaces <disk> elements of the previous definition, by target. An empty one is removed.
	Drives map[string]string `json:"drives,omitempty"`

	undone []byte // the definition that the guest gets, only for Describe
}

// asRestore returns the plan for the steps that an undo shares with a restore.
func (p undoPlan) asRestore() plan {
	return plan{Name: p.Name, UUID: p.UUID, Old: p.Restored, Own: namesOf(p.Restored), Dropped: p.Dropped}
}

// definition adapts the previous one to the present name and drives.
func (p undoPlan) definition(last *previous) ([]byte, error) {
	doc, err := domainedit.WithDrives([]byte(last.Definition), p.Drives, true)
	if err != nil {
		return nil, err
	}
	outline, err := domain.ReadOutline(doc)
	if err != nil || outline.Name == p.Name {
		return doc, err
	}
	return domainedit.Renamed(doc, p.Name)
}

func (k undoer) plan(ctx context.Context, a api.BackupUndoArgs) (command.Plan, error) {
	present, runsOn, err := k.currentGuest(ctx, a.Guest, command.AssumesStop(ctx))
	if err != nil {
		return command.Plan{}, err
	}
	rec, err := k.Records().Read(ctx, present.UUID, "")
	if err != nil && !errors.Is(err, record.ErrNone) {
		return command.Plan{}, err
	}
	if err := intents.CheckFinished(rec); err != nil {
		return command.Plan{}, err
	}
	h, err := histories.Read(rec)
	if err != nil {
		return command.Plan{}, err
	}
	if h.Last == nil {
		return command.Plan{}, api.Errorf(api.KindNotFound, "guest %s has no restore to undo; %s lists the volumes that it has left",
			a.Guest, api.Advise("virtlvm guest show %s", a.Guest))
	}
	p, err := k.planUndo(ctx, present, h.Last)
	if err != nil {
		return command.Plan{}, api.Errorf(api.KindOf(err), "cannot undo the restore of guest %s: %v", a.Guest, err)
	}

	notes := []string{fmt.Sprintf("guest %s gets back the disks, definition, NVRAM and TPM state that backup %s replaced on %s UTC",
		p.Name, p.Backup, h.Last.Time.Format(time.DateTime))}
	targets := slices.Concat([]command.Target{command.GuestTarget(p.UUID, p.Name)}, p.Previous, p.Restored)
	return command.Plan{Once: true, Record: p, Targets: targets, Notes: append(notes, p.changes()...), Stop: stopFirst(p.Name, runsOn)}, nil
}

// changes describes what happens to the volumes.
func (p undoPlan) changes() (all []string) {
	if len(p.Previous) > 0 {
		all = append(all, "its volumes are "+strings.Join(namesOf(p.Previous), ", "))
	}
	if len(p.Restored) > 0 {
		all = append(all, "restored volumes, kept and marked as superseded: "+strings.Join(namesOf(p.Restored), ", "))
	}
	for _, t := range p.Dropped {
		all = append(all, t.Name+" is kept as an unattached volume")
	}
	return all
}

// currentGuest returns this host's definition of a guest, if that is certainly current. The guest must be shut off unless mayRun
// is set, as for a preview.
func (k undoer) currentGuest(ctx context.Context, name string, mayRun bool) (_ *domain.Domain, runsOn string, _ error) {
	g, err := k.Lookup().Resolve(ctx, name)
	if err != nil {
		return nil, "", err
	}
	if g.Running() {
		runsOn = g.Host
	}
	if g.Running() && !mayRun {
		return nil, "", refuse.InUse("guest %s is running on %s; shut it down first", name, g.Host)
	}
	for _, check := range []func() error{g.CheckCurrent, g.CheckCertain, g.CheckNotSaved, g.CheckLocated} {
		if err := check(); err != nil {
			return nil, "", err
		}
	}
	dom, _, err := k.Local().Find(name)
	return dom, runsOn, err
}

func (k undoer) planUndo(ctx context.Context, present *domain.Domain, last *previous) (undoPlan, error) {
	p := undoPlan{Name: present.Name, UUID: present.UUID, Restore: last.Command, Backup: last.Backup}
	then, err := domain.Parse([]byte(last.Definition))
	if err != nil {
		return p, err
	}
	switched := plan{Name: p.Name, UUID: p.UUID, Excluded: last.Excluded} // its disks are those that get their volumes back
	for _, d := range then.Disks {
		_, wasSuperseded := last.Superseded[k.Local().ImageName(d.Source)]
		_, wasRestored := last.Disks[d.Target]
		if d.Role != model.RoleWritable || (!wasSuperseded && !wasRestored) {
			continue
		}
		if err := k.planPrevious(ctx, &p, then, d, last); err != nil {
			return p, err
		}
		switched.Disks = append(switched.Disks, disk{ClonedDisk: api.ClonedDisk{Target: d.Target}})
	}

	p.Drives, err = k.otherDrives(ctx, switched, last)
	if err != nil {
		return p, err
	}
	doc, err := p.definition(last)
	if err != nil {
		return p, err
	}
	p.undone = doc
	undone, err := domain.Parse(doc)
	if err != nil {
		return p, err
	}
	p.Restored, err = k.restoredVolumes(ctx, present, undone, last)
	if err != nil {
		return p, err
	}
	p.Dropped = restorer(k).droppedVolumes(ctx, p.asRestore(), present, undone)
	return p, nil
}

// otherDrives returns undoPlan.Drives. Excluded disks stay as they are now, and unusable drives are treated as in a restore.
func (k undoer) otherDrives(ctx context.Context, switched plan, last *previous) (map[string]string, error) {
	if err := restorer(k).planDrives(ctx, &switched, []byte(last.Definition)); err != nil {
		return nil, err
	}
	present, err := restorer(k).presentDrives(switched)
	for _, target := range last.Excluded {
		if !switched.restores(target) {
			switched.Drives[target] = present[target]
		}
	}
	return switched.Drives, err
}

// planPrevious verifies that a disk is as the restore has left it, and adds its volume to the plan.
func (k undoer) planPrevious(ctx context.Context, p *undoPlan, then *domain.Domain, d domain.Disk, last *previous) error {
	v, managed, err := k.GuestDisks().VolumeOf(ctx, then, d)
	if err != nil {
		return err
	}
	if !managed {
		if why := restorer(k).unusable(ctx, then, d); why != "" {
			return refuse.InUse("%s %s", d.Source, why)
		}
		return nil
	}
	if err := k.checkUnchanged(ctx, p.UUID, v, d.Target, last); err != nil {
		return err
	}
	if err := k.SharedVGs().CheckAllLUNs(ctx, v.VG); err != nil {
		return err
	}
	for _, source := range d.Backing {
		if _, _, err := k.GuestDisks().VolumeOf(ctx, then, domain.Disk{Target: d.Target, Source: source}); err != nil {
			return refuse.InUse("the backing chain of %s has changed: %v; see %s",
				v.Name(), err, api.Advise("virtlvm volume show %s", v.Name()))
		}
	}

	content := k.Engine.Describe(ctx, v, d.Source.Format)
	if len(content.Overlays) > 0 {
		return refuse.InUse("%s has become a backing image of %s; delete or flatten that volume first", v.Name(), content.Overlays[0])
	}
	for _, use := range content.Uses {
		if use.UUID != p.UUID {
			return refuse.InUse("guest %s uses %s; detach it first", use.Guest, v.Name())
		}
	}
	p.Previous = append(p.Previous, command.VolumeTarget(v, false))
	return nil
}

// checkUnchanged verifies that a volume is the one that the guest had, and that nothing has overwritten it.
func (k undoer) checkUnchanged(ctx context.Context, uuid string, v model.Volume, target string, last *previous) error {
	if err := managedlv.CheckComplete(v); err != nil {
		return err
	}
	changed := refuse.InUse("%s has been replaced or changed since the restore", v.Name())
	if v.HasTag(model.TagShared) {
		return changed
	}
	if id, wasSuperseded := last.Superseded[v.Name()]; wasSuperseded {
		if v.ID != id || !v.HasTag(model.TagSuperseded) {
			return changed
		}
		return nil
	}

	// The restore could not tag a lost volume, and has left alone one that was assigned to the guest as another disk.
	identity, err := k.Identities().DiskOf(ctx, v)
	if err != nil {
		return err
	}
	isOwn := identity.ID == last.Disks[target] || identity.Owner == uuid || v.HasTag(model.TagGuest+uuid)
	isOutdated := v.Retired() && !v.HasTag(model.TagReplaced+uuid)
	if !isOwn || isOutdated {
		return changed
	}
	return nil
}

// restoredVolumes returns the volumes that continue the restored disks now.
func (k undoer) restoredVolumes(ctx context.Context, present, undone *domain.Domain, last *previous) (all []command.Target, _ error) {
	stays := loss.VolumesOf(k.Local().Disks(undone))
	for _, d := range present.Disks {
		v, managed, err := k.GuestDisks().VolumeOf(ctx, present, d)
		if err != nil && !inventory.IsGone(err) {
			return nil, err
		}
		if !managed || d.Role != model.RoleWritable || !startable(v) || slices.Contains(stays, v.Name()) {
			continue
		}
		identity, err := k.Identities().DiskOf(ctx, v)
		if err != nil {
			return nil, err
		}
		for target, id := range last.Disks {
			if id == identity.ID || (target == d.Target && identity.Owner == "") {
				all = append(all, command.VolumeTarget(v, false))
				break
			}
		}
	}
	return all, nil
}
