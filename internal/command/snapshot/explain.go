package snapshot

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/savedmemory"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/guestdiff"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

func (k creation) Explain(ctx context.Context, d *command.Description, plan switchPlan) error {
	k.explainGarbage(ctx, d, k.withRecord(ctx, plan.subject))
	k.foretellWriting(ctx, plan.subject.activeLayers()...)
	guest := command.GuestObject(plan.Guest, plan.UUID)
	if plan.ExpiresIn > 0 {
		d.Change(guest, "expiry of the snapshot", "", "deleted after "+api.FormatPeriod(time.Duration(plan.ExpiresIn)*time.Second))
	}
	prefix, _, _ := strings.Cut(plan.Name, "-")
	if _, err := time.Parse(defaultNameLayout, prefix); err == nil { // the command will have a later time
		d.Change(guest, "snapshot", "", "named after the time")
		return nil
	}
	d.Change(guest, "snapshot", "", plan.Name)
	return nil
}

// withRecord reads the record of a running guest, which creation.Plan may have skipped.
func (k creation) withRecord(ctx context.Context, guest *subject) *subject {
	if guest.stored || !guest.running {
		return guest
	}
	found, err := k.find(ctx, guest.Guest)
	if err != nil {
		tolerate.Warn(ctx, "look for unused layers", err)
		return guest
	}
	return found
}

// explainGarbage adds the unused layers that each snapshot command removes at its end, such as an overlay that virsh has committed.
// The others become ordinary volumes.
func (k base) explainGarbage(ctx context.Context, d *command.Description, guest *subject) {
	for _, layer := range guest.Garbage {
		volume, found, err := k.volumeOf(ctx, layer)
		tolerate.Warn(ctx, "read an unused layer", err)
		isLowestLayer := layer.Parent == "" || guest.Layers[layer.Parent].Foreign
		_, createdByCommand := volume.HasTagOf(model.TagCommand)
		isSnapshotOverlay := createdByCommand && layer.Generated() && !isLowestLayer
		if found && volume.Retired() && isSnapshotOverlay {
			d.Lose(command.VolumeObject(layer.Volume, layer.ID), "all its data").Detail = "it is an unused layer"
		}
	}
}

func (s *subject) activeLayers() (layers []chain.Layer) {
	for _, target := range slices.Sorted(maps.Keys(s.Active)) {
		layers = append(layers, s.Layers[s.Active[target]])
	}
	return layers
}

// foretellWriting warns of the saved memory that depends on layers which the command will acquire for writing.
func (k base) foretellWriting(ctx context.Context, layers ...chain.Layer) {
	for _, layer := range layers {
		volume, found, err := k.volumeOf(ctx, layer)
		tolerate.Log(ctx, "look for the mark of saved memory", err) // the result has the warning
		if found {
			savedmemory.ForetellWriting(ctx, volume)
		}
	}
}

func (k deletion) Explain(ctx context.Context, d *command.Description, plan deletePlan) error {
	k.explainGarbage(ctx, d, plan.subject)
	k.explainDeletion(ctx, d, plan.subject, plan.Name)
	return nil
}

func (k base) explainDeletion(ctx context.Context, d *command.Description, guest *subject, name string) {
	for _, step := range guest.Deletion(name) {
		k.foretellWriting(ctx, step.Top)
		if step.Commits() {
			k.foretellWriting(ctx, guest.Children(step.Top.Path)...)
		}
	}
	snapshot := command.Object{Name: fmt.Sprintf("snapshot %q of guest %s", name, guest.Guest), ID: guest.Find(name).Command}
	d.Lose(snapshot, "the state that it keeps")
}

func (k repair) Explain(ctx context.Context, d *command.Description, plan switchPlan) error {
	k.explainGarbage(ctx, d, plan.subject)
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
	if plan.KeepAs != "" && !command.IsSubmitted(ctx) {
		api.WarnAll(ctx, api.WarnNotChecked, k.caveatsOnceStopped(ctx, plan.subject))
	}
	return reversion{switcher{base{k.Deps}}}.explain(ctx, d, plan.subject, plan.Name, plan.KeepAs)
}

// caveatsOnceStopped returns what the snapshot of the present state may miss. The lookup of a running guest has asked no other host.
func (k rollback) caveatsOnceStopped(ctx context.Context, guest *subject) []string {
	stopped := guest.current
	if !guest.running || k.Registry.Registered(guest.UUID) {
		return stopped.Caveats()
	}
	all, err := k.Lookup().Everywhere(ctx, lookup.Query{UUID: guest.UUID})
	tolerate.Warn(ctx, "compare the definitions on the other hosts", err)
	stopped.State = ""
	stopped.Copies = all.Copies
	stopped.Hosts = all.Hosts
	return stopped.Caveats()
}

// explain describes a revert. keepAs is the name of the snapshot that keeps the present state, if any.
func (k reversion) explain(ctx context.Context, d *command.Description, guest *subject, name, keepAs string) error {
	k.explainGarbage(ctx, d, guest)
	k.foretellWriting(ctx, guest.activeLayers()...)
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
