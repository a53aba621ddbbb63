package snapshot

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/guestdiff"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

func (creation) Explain(_ context.Context, d *command.Description, plan switchPlan) error {
	guest := command.GuestObject(plan.Guest, plan.UUID)
	prefix, _, _ := strings.Cut(plan.Name, "-")
	if _, err := time.Parse(defaultNameLayout, prefix); err == nil { // the command will have a later time
		d.Change(guest, "snapshot", "", "named after the time")
		return nil
	}
	d.Change(guest, "snapshot", "", plan.Name)
	return nil
}

func (deletion) Explain(_ context.Context, d *command.Description, plan deletePlan) error {
	d.Lose(command.Object{Name: fmt.Sprintf("snapshot %q of guest %s", plan.Name, plan.Guest), ID: plan.Creator}, "the state that it keeps")
	return nil
}

func (repair) Explain(_ context.Context, d *command.Description, plan switchPlan) error {
	d.Change(command.GuestObject(plan.Guest, plan.UUID), "disks in its definitions", "", "its current layers, on all hosts")
	return nil
}

func (k reversion) Explain(ctx context.Context, d *command.Description, plan switchPlan) error {
	return k.explain(ctx, d, plan.subject, plan.Name, "")
}

func (k rollback) Explain(ctx context.Context, d *command.Description, plan rollbackPlan) error {
	guest := command.GuestObject(plan.subject.Guest, plan.subject.UUID)
	from := command.StateOn("")
	if plan.Running {
		from = command.StateOn(k.Host)
	}
	to := command.StateOn("")
	if plan.Start {
		to = "started after the revert"
	}
	d.Change(guest, api.PropertyState, from, to)
	if plan.Running && plan.Force {
		d.Lose(guest, "whatever it has not written to its disks")
	}
	d.Change(guest, "snapshot", "", plan.KeepAs)
	return reversion{switcher{base{k.Deps}}}.explain(ctx, d, plan.subject, plan.Name, plan.KeepAs)
}

// explain describes a revert. keepAs is the name of the snapshot that keeps the present state, if any.
func (k reversion) explain(ctx context.Context, d *command.Description, guest *subject, name, keepAs string) error {
	object := command.GuestObject(guest.Guest, guest.UUID)
	snap := guest.Find(name)
	if snap == nil || guest.Pending != nil { // the details follow from how that operation ends
		d.Change(object, "content", "", fmt.Sprintf("snapshot %q", name)).Detail = "after an interrupted snapshot command is settled"
		d.Lose(object, "the changes that are in no snapshot")
		return nil
	}
	change := d.Change(object, "content", "", fmt.Sprintf("snapshot %q", name))
	change.ID = snap.Command
	change.Detail = snap.Created.UTC().Format(time.DateTime) + " UTC"

	reverted := k.revertedDisks(guest, snap)
	doc, err := k.revertedDefinition(ctx, guest, snap, reverted)
	if err != nil {
		return err
	}
	next, err := domain.Parse(doc)
	if err != nil {
		return err
	}
	// The revert may be the remedy for a definition that cannot be read.
	tolerate.Warn(ctx, "compare the definition with that of the snapshot", k.explainDefinition(d, guest, doc))
	if keepAs == "" {
		guest.explainLosses(d, snap, next, reverted)
	}

	if hasTPM(guest.dom) && keepsDisk(guest.dom, snap) {
		api.Warn(ctx, api.WarnState, k.Host, "a disk of guest %s is not reverted, and the snapshot's TPM may lack its key; "+
			"a copy of the present TPM state is kept", guest.Guest)
	}
	return nil
}

// explainDefinition compares the guest's definition with the one that it gets. Without one here, there is nothing to compare.
func (k reversion) explainDefinition(d *command.Description, guest *subject, next []byte) error {
	defined, err := k.Local().Definition(guest.Guest, guest.UUID)
	if err != nil || defined == nil {
		return err
	}
	present, err := k.Local().Document(defined.Name)
	if err != nil {
		return err
	}
	return guestdiff.Replacement(d, command.GuestObject(guest.Guest, guest.UUID), present, next)
}

// explainLosses adds the layers that a revert discards, and the state that it replaces.
func (s *subject) explainLosses(d *command.Description, snap *chain.Snapshot, next *domain.Domain, reverted map[string]string) {
	changes := s.Changes()
	for _, target := range slices.Sorted(maps.Keys(s.Active)) {
		path := s.Active[target]
		if !slices.Contains(changes, path) || s.staysAttached(path, next, reverted) {
			continue
		}
		layer := s.Layers[path]
		disk := command.Object{Name: fmt.Sprintf("disk %s of guest %s", target, s.Guest), ID: layer.ID.LV}
		d.Lose(disk, fmt.Sprintf("the changes since snapshot %q", s.Current)).Detail = layer.Volume
	}

	guest := command.GuestObject(s.Guest, s.UUID)
	for _, name := range slices.Sorted(maps.Keys(snap.State)) {
		what := "the later changes of its UEFI variables"
		if name == gueststate.TPM {
			what = "the later changes of its TPM state"
		}
		d.Lose(guest, what)
	}
}
