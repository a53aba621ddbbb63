package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/command/shared/newvolumes"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/gueststate"
)

// originTags say from which backup a volume of the original guest was restored.
func (p plan) originTags(now time.Time) []string {
	if p.New {
		return nil
	}
	tag := model.TagRestored
	if len(p.Old) == 0 {
		tag = model.TagRecovered
	}
	return []string{fmt.Sprintf("%s%s/%d", tag, p.Backup, now.UnixNano())}
}

// Product implements newvolumes.Producer.
func (k restorer) Product(c command.Command, p plan) newvolumes.Product {
	out := newvolumes.Product{
		Action:  fmt.Sprintf("restore guest %s from backup %s", p.Name, p.Backup),
		Success: fmt.Sprintf("guest %s was restored on %s from backup %s", p.Name, c.Executor, p.Backup),
	}
	if !p.restoresGuest() {
		out.Action = fmt.Sprintf("restore disk %s from backup %s", p.Only, p.Backup)
		out.Success = fmt.Sprintf("a disk of guest %s was restored from backup %s, and is not attached", p.Name, p.Backup)
	}
	if !p.New && p.restoresGuest() {
		out.Guest = p.UUID
	}
	if p.Origin != nil {
		out.Temporary = p.Dir
	}
	out.Optional = p.Requests(p.Name)
	if p.Start {
		out.Success = fmt.Sprintf("guest %s was defined on %s with backup %s, which is copied while the guest runs",
			p.Name, c.Executor, p.Backup)
		out.Next = append(out.Next, command.NewRequest(api.KindGuestStart, "", api.StartArgs{Guest: p.Name, On: c.Executor}))
	}
	if p.KeepDisks {
		out.Success = fmt.Sprintf("guest %s was defined on %s from backup %s", p.Name, c.Executor, p.Backup)
	}
	out.NoJob = p.copiesNothing()
	if len(p.Disks) == 0 && !p.KeepDisks { // the plan is not known
		out.Action = "restore the guest"
	}
	for _, s := range p.kept() {
		out.Notes.Add("%s is %s, with its present data", s.Target, s.Volume.Name)
	}
	for _, d := range p.Disks {
		tags := slices.Concat(d.layer().Tags(), d.Tags, p.originTags(k.Now()))
		v := dest.NewVolume(k.Deps, activation.Owner{Key: c.Key}, d.To, tags...)
		v.Properties = d.Properties
		v.KeepSize = d.Overlay
		v.Guest = out.Guest
		out.Outputs = append(out.Outputs, v)
		out.Notes.Add("%s is %s", d.Target, d.To)
	}
	if p.New && p.restoresGuest() {
		out.ClaimName(p.Name)
	}
	if len(p.Old) > 0 {
		out.Notes.Add("previous volumes, kept and marked as superseded: %s", strings.Join(p.oldNames(), ", "))
	}
	if p.Lost.Any() {
		out.Notes.Add("it had lost %s", p.Lost.String())
	}
	if len(p.Stranded) > 0 {
		out.Notes.Add("previous volumes, kept as they are: %s", strings.Join(p.Stranded, ", "))
	}
	for _, name := range p.Bases {
		out.Notes.Add("the guest no longer uses the backing image %s%s", name, guestdisk.KeptBase)
	}
	for _, t := range p.Dropped {
		out.Notes.Add("%s", droppedNote(t))
	}
	if len(p.NotInherited) > 0 {
		out.Notes.Add("%s", membership.NotInherited(p.NotInherited))
	}
	return out
}

// notes describes what only the executor can observe.
func (k restorer) notes(ctx context.Context, p plan, key string) (notes newvolumes.Notes) {
	if domainedit.SimplifyName(p.Name) != p.Name {
		api.Warn(ctx, api.WarnOther, "", "AppArmor does not let a guest with this name start; run %s",
			api.Advise("virtlvm guest rename %s NAME", p.Name))
	}
	dom, err := k.defined(p)
	tolerate.Warn(ctx, "check that the restored disks are attached", err)
	if dom == nil {
		return nil
	}
	for _, d := range p.Disks {
		if !d.attachedTo(dom) {
			api.Warn(ctx, api.WarnOther, "", "%s is not attached, because disk %s was not in the persistent definition", d.To, d.Target)
		}
	}
	for _, target := range p.lacking() {
		result := "the guest does not have it"
		if slices.ContainsFunc(dom.Drives, func(d domain.Drive) bool { return d.Target == target }) {
			result = "it keeps its current content"
		}
		notes.Add("disk %s was left out of the backup, so %s", target, result)
	}
	for _, l := range gueststate.Locations(dom, k.Resolver) {
		for _, name := range gueststate.Replaced(k.Resolver.Root+l.Path, key) {
			notes.Add("the previous %s state is in %s", l.Name, strings.TrimPrefix(name, k.Resolver.Root))
		}
	}
	return notes
}

// Result implements newvolumes.Producer.
func (k restorer) Result(_ context.Context, c command.Command, p plan) any {
	r := api.BackupRestoreResult{
		Guest: p.Name, UUID: p.UUID, Host: c.Executor, Backup: p.Backup, Replaced: p.oldNames(), Excluded: p.lacking(),
		Registered: p.restoresGuest() && k.Registry.Registered(p.UUID), NotInherited: p.NotInherited,
	}
	for _, d := range p.Disks {
		r.Disks = append(r.Disks, d.ClonedDisk)
	}
	if kept := p.kept(); len(kept) > 0 {
		r.Kept = map[string]string{}
		for _, s := range kept {
			r.Kept[s.Target] = s.Volume.Name
		}
	}
	return r
}
