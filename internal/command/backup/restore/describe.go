package restore

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/guestdiff"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// Explain implements newvolumes.Producer. Each plan generates other names for the new volumes, so those are only details.
func (k restorer) Explain(ctx context.Context, d *command.Description, p plan) error {
	source := fmt.Sprintf("backup %s of %s", p.Backup, backups.TimeOf(p.Backup))
	if !p.restoresGuest() {
		for _, disk := range p.Disks {
			volume := command.Object{Name: "new volume in " + managedlv.VGOf(disk.To)}
			d.Change(volume, "content", "", fmt.Sprintf("disk %s in %s", disk.Target, source)).Detail = p.shownName(disk)
		}
		return nil
	}
	restored, err := k.readGuest(ctx, p)
	if err != nil {
		return err
	}

	guest := command.GuestObject(p.Name, p.UUID)
	if p.New {
		guest.ID = ""
	}
	if p.Current == "" {
		p.describeRemains(ctx, d, restored, source)
		err = guestdiff.NewGuest(d, p.Name, restored.xml)
	} else {
		d.Lose(guest, "its changes since "+source+", which remain only in its previous volumes")
		err = k.describeReplacement(ctx, d, p, restored)
	}
	if err != nil {
		return err
	}

	for _, disk := range p.Disks {
		d.Change(guest, "content of disk "+disk.Target, "", fmt.Sprintf("%s, in %s", source, managedlv.VGOf(disk.To))).Detail = p.shownName(disk)
		if !disk.attachedTo(restored.dom) {
			api.Warn(ctx, api.WarnOther, "", "disk %s will not be attached, because it was not in the persistent definition", disk.Target)
		}
	}
	p.describeLeftVolumes(d)
	p.describe(d, guest)
	if p.Start {
		d.Change(guest, "started at once", "", "on "+k.Host)
	}
	if domainedit.SimplifyName(p.Name) != p.Name {
		api.Warn(ctx, api.WarnOther, "", "AppArmor does not let a guest with this name start")
	}
	return nil
}

// shownName returns the name of a new volume for a preview, without the random part, which the command chooses anew.
func (p plan) shownName(d disk) string {
	if p.New && p.restoresGuest() {
		return d.To
	}
	return restoredSuffix.ReplaceAllString(d.To, "-rXXXXXX")
}

// nameFor returns the shownName of a new volume in a preview, and its real name in a submission.
func (p plan) nameFor(ctx context.Context, d disk) string {
	if command.IsPreview(ctx) {
		return p.shownName(d)
	}
	return d.To
}

// describeReplacement compares an existing guest with its backup. What cannot be read must not prevent the restore that repairs it.
func (k restorer) describeReplacement(ctx context.Context, d *command.Description, p plan, restored guest) error {
	replaced := command.GuestObject(p.Name, p.UUID)
	tolerate.Warn(ctx, "check what the restore removes from the guest's record", k.describeRecord(ctx, d, p, replaced))

	current, err := k.peekCurrent(ctx, p)
	if err != nil {
		api.Warn(ctx, api.WarnProtection, "", "--undo will not be able to reverse this restore: %v", err)
	}
	if current.Definition == "" {
		return ctx.Err()
	}
	return guestdiff.Replacement(d, replaced, []byte(current.Definition), restored.xml)
}

// peekCurrent is currentCopy without fetching the newest state to this host.
func (k restorer) peekCurrent(ctx context.Context, p plan) (hostCopy, error) {
	if p.Current != k.Host {
		return k.currentCopy(ctx, p)
	}
	dom, err := k.defined(p)
	if err != nil || dom == nil {
		return hostCopy{}, err
	}
	doc, err := k.Local().Document(dom.Name)
	if err != nil {
		return hostCopy{}, err
	}
	state, err := k.Local().State(dom)
	return hostCopy{Definition: string(doc), State: state}, err
}

// describeRecord adds what commitPrevious removes.
func (k restorer) describeRecord(ctx context.Context, d *command.Description, p plan, guest command.Object) error {
	if p.Lost.Record {
		return nil
	}
	rec, err := k.Records().Read(ctx, p.UUID, "")
	if errors.Is(err, record.ErrNone) {
		return nil
	}
	if err != nil {
		return err
	}
	h, err := histories.Read(rec)
	if err != nil {
		return err
	}
	if h.Last != nil {
		d.Lose(guest, "the means to undo the earlier restore of backup "+h.Last.Backup)
	}
	tree, err := record.Snapshots.Read(rec)
	if err != nil {
		return err
	}
	if p.losesSnapshots(tree) {
		d.Lose(guest, "its snapshots, whose layers are lost")
	}
	return nil
}

// describeLeftVolumes adds the volumes that the guest no longer uses.
func (p plan) describeLeftVolumes(d *command.Description) {
	for _, t := range p.Old {
		d.Change(command.VolumeObject(t.Name, t.Volume), "purpose", "disk", "leftover")
	}
	for _, t := range p.Dropped {
		d.Change(command.VolumeObject(t.Name, t.Volume), "purpose", "disk", "unattached")
	}
}

func (s Settings) describe(d *command.Description, guest command.Object) {
	if s.Register {
		d.Change(guest, "registered", "", "yes")
	}
	if s.HA != nil {
		d.Change(guest, "automatic restart", "", "yes")
	}
	if s.Rules != nil {
		d.Change(guest, "allowed hosts", "", strings.Join(s.Rules.Hosts, ", "))
		d.Change(guest, "keep-apart group", "", s.Rules.Apart)
		d.Change(guest, "keep-together group", "", s.Rules.Together)
	}
	if s.Protect {
		d.Change(guest, "delete protection", "", "yes")
	}
	if s.NoFreeze {
		d.Change(guest, "freezing of file systems", "", "no")
	}
}

func (k undoer) explain(_ context.Context, d *command.Description, p undoPlan) error {
	guest := command.GuestObject(p.Name, p.UUID)
	d.Lose(guest, "its changes since the restore of backup "+p.Backup+", which remain only in the restored volumes")
	d.Change(command.Object{Name: "restore of backup " + p.Backup, ID: p.Restore}, "state", "in effect", "undone")
	for _, t := range p.Previous {
		d.Change(command.VolumeObject(t.Name, t.Volume), "purpose", "leftover", "disk")
	}
	p.asRestore().describeLeftVolumes(d)

	present, err := k.Local().Document(p.Name)
	if err != nil {
		return err
	}
	return guestdiff.Replacement(d, guest, present, p.undone)
}

func (k tester) explain(_ context.Context, d *command.Description, p testPlan) error {
	d.Change(backups.Object(p.Backup, p.Original.UUID), "test result", "", "that of a boot on "+k.Host)
	return nil
}
