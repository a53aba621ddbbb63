package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/libvirt/gueststate"
)

// A guest that no live host defines is not known to be deleted. A restore that replaces its Remains therefore lists the loss, and can
// be undone: the previous guest is the one that --keep-disks would have defined.

// buries reports whether the guest loses data that it may have written since the backup, although no live host defines it.
func (p plan) buries() bool {
	if p.New || p.Current != "" || p.KeepDisks {
		return false
	}
	return len(p.Old) > 0 || p.Remains.OwnsVolumes() || p.Remains.Host != ""
}

// replaces reports whether the backup has the disk of a survivor.
func (p plan) replaces(s survivor) bool { return p.restores(s.Target) }

// supersedesSurvivor reports whether the restore supersedes the surviving volume of a disk.
func (p plan) supersedesSurvivor(target string) bool {
	return slices.ContainsFunc(p.Remains.Disks, func(s survivor) bool {
		return s.Target == target && slices.Contains(p.oldNames(), s.Volume.Name)
	})
}

// isUndoable reports whether there is a previous guest to return to.
func (p plan) isUndoable() bool {
	if p.Current != "" {
		return true
	}
	return p.Remains.Doubt == "" && slices.ContainsFunc(p.Disks, func(d disk) bool { return p.supersedesSurvivor(d.Target) })
}

// droppedSurvivors returns the disks that the guest has got since the backup, and loses by the restore.
func (p plan) droppedSurvivors() (dropped []command.Target) {
	for _, s := range p.Remains.Disks {
		if s.Own && !s.Layer && !p.replaces(s) && !p.keeps(s.Target) {
			dropped = append(dropped, s.Volume)
		}
	}
	return dropped
}

// survivingCopy returns the definition and state of the guest on its surviving disks.
func (k restorer) survivingCopy(ctx context.Context, p plan) (hostCopy, error) {
	previous := p.keepingDisks()
	previous.Start = false
	previous.Network = ""
	previous.Networks = nil
	g, err := k.readGuest(ctx, previous)
	if err != nil {
		return hostCopy{}, err
	}
	state := gueststate.Bundle{}
	for _, l := range gueststate.Locations(g.dom, k.Resolver) {
		if g.state[l.Path].Exists() {
			state[l.Name] = g.state[l.Path]
		}
	}
	return hostCopy{Definition: string(g.xml), State: state}, nil
}

// remainsNotes begin the notes of a plan for a request.
func (p plan) remainsNotes(a api.BackupRestoreArgs) (notes []string) {
	if !p.KeepDisks && p.Remains.HasVolumes() {
		notes = append(notes, fmt.Sprintf("no live host defines guest %s, but %s", p.Name, p.Remains.Offer(a)))
	}
	if p.buries() && len(p.Old) > 0 {
		notes = append(notes, "its previous volumes are kept: "+strings.Join(p.oldNames(), ", "))
	}
	for _, s := range p.Remains.Disks {
		if s.Layer && !p.replaces(s) && !p.keeps(s.Target) { // Dropped has the others
			notes = append(notes, droppedNote(s.Volume))
		}
	}
	if p.Remains.Host != "" {
		notes = append(notes, fmt.Sprintf("%s, which is down, defines the guest; when it returns, it sets its own definition, "+
			"NVRAM and TPM state aside if the guest is registered", p.Remains.Host))
	}
	return notes
}

// describeRemains adds what becomes of the Remains. source names the backup.
func (p plan) describeRemains(ctx context.Context, d *command.Description, restored guest, source string) {
	guest := command.GuestObject(p.Name, p.UUID)
	for _, s := range p.kept() {
		d.Change(guest, "content of disk "+s.Target, "", "the present data of "+s.Volume.Name)
	}
	for _, name := range p.Remains.Unplaced {
		api.Warn(ctx, api.WarnOther, "", "%s may have been a disk of guest %s, but is not in the backup; if the guest needs it, run %s",
			name, p.Name, api.Advise("virtlvm guest attach %s %s", p.Name, name))
	}
	if p.KeepDisks {
		p.warnOfOlderParts(ctx, restored, source)
	}
	if !p.buries() {
		return
	}

	where := "in its previous volumes"
	if len(p.Old) == 0 && !p.Remains.HasVolumes() {
		where = "on " + p.Remains.Host
	}
	d.Lose(guest, "its changes since "+source+", which remain only "+where)
	if len(p.Old) > 0 && !p.isUndoable() {
		api.Warn(ctx, api.WarnProtection, "", "--undo will not be able to reverse this restore, because the previous disks of guest %s "+
			"are not known", p.Name)
	}
}

// warnOfOlderParts names what is older than the kept disks.
func (p plan) warnOfOlderParts(ctx context.Context, restored guest, source string) {
	for _, d := range p.Disks {
		api.Warn(ctx, api.WarnProtection, "", "disk %s has no surviving volume, so it is restored from %s, and is older than the others",
			d.Target, source)
	}
	for _, target := range p.Remains.Detached {
		api.Warn(ctx, api.WarnOther, "", "disk %s is left out, because it was detached after the backup", target)
	}
	if len(restored.oldState) > 0 {
		api.Warn(ctx, api.WarnState, "", "the %s state is that of %s, so the guest lacks any key or boot entry that it has stored since",
			strings.Join(restored.oldState, " and "), source)
	}
}
