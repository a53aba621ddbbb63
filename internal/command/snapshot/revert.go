package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// reversion is snapshot.revert. It gives a stopped guest empty overlays above the layers of a snapshot, and discards the
// active layers that contain only changes since a snapshot.
//
// Steps:
//  1. Lock the record, check the snapshot, and acquire the layers to discard exclusively.
//  2. Store the intent, chain.Pending, with the definition and state to install and the names of the overlays.
//  3. Create the overlays, and store Pending.Ready.
//  4. Tag the layers to discard as superseded.
//  5. Replace the definition and the state files on this host. If that changes a MAC address, adapt the cloud-init seed. After a
//     crash in between, 'guest show' lists an address without an interface.
//  6. Replace them on all hosts, tag the volumes that the guest loses although they are in no snapshot, and store
//     the tree without the intent, and with the discarded layers as garbage.
//  7. Dispose of the garbage.
//
// Commit point: the first tag in step 4, from which no host can start the guest from its previous disks. If there is no
// layer to discard, it is Pending.Ready. If step 4 or 5 fails for certain, abort withdraws Pending.Ready, and the operation
// is undone unless the definition has an overlay.
//
// After a crash: before the commit point, the guest has all its changes, and completeOrUndo removes the overlays. After it, that
// function repeats steps 4, 6 and 7. Finish calls it when the daemon returns. If the host stays down, Recover does before the
// guest's next start, and so does the next snapshot command on any host. Garbage stays in the record until a later snapshot
// command has disposed of it.
type reversion struct{ switcher }

func (k reversion) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.GuestSnapshotArgs, switchPlan]{
		Brief: true,
		Place: func(ctx context.Context, args api.GuestSnapshotArgs) (string, error) {
			return k.Lookup().Place(ctx, args.Guest)
		},
		Plan:    k.Plan,
		Explain: k.Explain,
		Work:    switchWork(k.start, k.finish),
		Judge:   k.judge,
		Unplanned: func(args api.GuestSnapshotArgs) switchPlan {
			return switchPlan{SnapshotCreateArgs: api.SnapshotCreateArgs{Guest: args.Guest, Name: args.Name}, Op: chain.Revert}
		},
		Result: switchResult,
	})
}

func (k reversion) Plan(ctx context.Context, args api.GuestSnapshotArgs) (command.Plan, error) {
	guest, err := k.find(ctx, args.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	plan := switchPlan{Op: chain.Revert}
	plan.Name, err = guest.revertTarget(args.Name)
	if err != nil {
		return command.Plan{}, err
	}
	plan.Subjects = guest.revertSubjects(plan.Name)
	mustStop := guest.running && command.AssumesStop(ctx)
	checked := guest
	if mustStop {
		checked = guest.asStopped()
	}
	snap := &chain.Snapshot{Name: plan.Name}
	if guest.Pending == nil { // otherwise Start checks the state in which that operation ends
		snap, err = k.check(ctx, checked, plan.Name)
		if err != nil {
			return command.Plan{}, err
		}
	}
	if excluded := k.excluded(guest); len(excluded) > 0 {
		plan.Note = storedNote("not reverted because of snapshot='no': " + strings.Join(excluded, ", "))
	}
	if guest.Pending == nil && guest.byDelegate {
		plan.Note += storedNote(k.delegatedNote(guest, snap))
	}

	accepted, err := k.accept(guest, plan)
	if err != nil {
		return command.Plan{}, err
	}
	accepted.Notes = []string{k.describe(guest, snap, "") + plan.Note}
	if mustStop {
		accepted.Stop.Guest = guest.Guest
	}
	return accepted, nil
}

// asStopped returns a copy of a guest for the checks of a revert that follows its shutdown.
func (s *subject) asStopped() *subject {
	stopped := *s
	stopped.running = false
	return &stopped
}

// revertTarget returns the name of the requested snapshot, or else that of the current one.
func (s *subject) revertTarget(requested string) (string, error) {
	currentIsKnown := s.Current != "" && s.Pending == nil
	if requested == "" && !currentIsKnown {
		return "", api.Errorf(api.KindNotFound, "guest %s has no current snapshot; specify one from %s",
			s.Guest, api.Advise("virtlvm snapshot list %s", s.Guest))
	}
	return cmp.Or(requested, s.Current), nil
}

// describe says what a revert does. keepAs is the name of the snapshot that keeps the present state, if any.
func (k reversion) describe(guest *subject, snap *chain.Snapshot, keepAs string) string {
	text := fmt.Sprintf("guest %s returns to snapshot %q", guest.Guest, snap.Name)
	if !snap.Created.IsZero() {
		text += " of " + k.dated(snap.Created)
	}
	if keepAs != "" {
		return fmt.Sprintf("%s, and its present state becomes snapshot %q", text, keepAs)
	}
	text += ", and loses the changes that are in no snapshot"
	if current := guest.Find(guest.Current); current != nil && current.Name != snap.Name {
		text += fmt.Sprintf(", which are those since snapshot %q of %s", current.Name, k.dated(current.Created))
	}
	return text
}

func (k reversion) dated(t time.Time) string {
	return fmt.Sprintf("%s UTC (%s ago)", t.UTC().Format(time.DateTime), api.FormatAge(k.Now().Sub(t)))
}

// check returns a snapshot if the guest can be reverted to it.
func (k reversion) check(ctx context.Context, guest *subject, name string) (*chain.Snapshot, error) {
	snap, err := guest.snapshot(name)
	if err != nil {
		return nil, err
	}
	if guest.running {
		return nil, refuse.InUse("guest %s is running on %s; shut it down before you revert it, or add --start", guest.Guest, k.Host)
	}
	if err := guest.checkDestroyable(); err != nil {
		return nil, err
	}
	if snap.Damage == "" {
		if err := k.checkDelegatedRevert(ctx, guest, snap); err != nil {
			return nil, err
		}
	}
	if len(k.revertedDisks(guest, snap)) == 0 && snap.Damage == "" {
		return nil, refuse.BadRequest("all disks of snapshot %q of guest %s are now marked snapshot='no'; "+
			"remove that attribute with %s to revert them", name, guest.Guest, api.Advise("virsh edit"))
	}

	damage, err := managedlv.SnapshotDamage(ctx, k.Engine, guest.Tree, snap)
	if err != nil {
		return nil, err
	}
	if damage != "" {
		return nil, refuse.BadRequest("snapshot %q of guest %s is damaged: %s; revert to another snapshot, or restore a backup",
			name, guest.Guest, damage)
	}
	return snap, k.checkDepths(ctx, guest, snap)
}

// checkDepths refuses a revert that makes a chain too long. It allows one that leaves a long chain no longer than it is.
func (k reversion) checkDepths(ctx context.Context, guest *subject, snap *chain.Snapshot) error {
	for target, layer := range k.revertedDisks(guest, snap) {
		images := len(guest.Chain(layer)) + 1
		if images <= len(guest.Chain(guest.Active[target])) {
			continue
		}
		if err := k.checkDepth(ctx, guest, target, images); err != nil {
			return err
		}
	}
	return nil
}

func (k reversion) start(ctx context.Context, r *switchRun) error {
	guest, done, err := k.openPlanned(ctx, r.Key, r.Plan)
	if err != nil || done {
		return err
	}
	if err := k.checkDelegate(ctx, guest, chain.Revert, r.Plan.Name); err != nil {
		return err
	}
	if err := r.Plan.Subjects.checkSnapshot(guest, r.Plan.Name); err != nil {
		return err
	}
	if r.Confirmed {
		if err := r.Plan.Subjects.checkChanges(guest, r.Plan.Name); err != nil {
			return err
		}
	}
	snap, err := k.check(ctx, guest, r.Plan.Name)
	if err != nil {
		return err
	}
	pending, err := k.intend(ctx, guest, snap)
	if err != nil {
		return err
	}

	macs, unread := k.replacedMACs(guest, pending.New.Definition)
	tolerate.Warn(ctx, "compare the interfaces with those of the snapshot", unread)

	for _, target := range slices.Sorted(maps.Keys(pending.Dropped)) {
		k.Sources().RecordFormat(ctx, guest.work, pending.Dropped[target].Volume)
	}
	if err := k.prepare(ctx, guest, pending, pending.New.Disks); err != nil {
		return err
	}
	if err := k.switchStopped(ctx, guest); err != nil {
		return err
	}
	err = k.updateSeed(ctx, guest, pending.New.Definition, macs)
	tolerate.Warn(ctx, "give the addresses in the cloud-init seed to the reverted interfaces", err)
	return nil
}

// intend describes the operation, including the definition, so that every host gets the same generation ID.
func (k reversion) intend(ctx context.Context, guest *subject, snap *chain.Snapshot) (*chain.Pending, error) {
	reverted := k.revertedDisks(guest, snap)
	doc, err := k.revertedDefinition(ctx, guest, snap, reverted)
	if err != nil {
		return nil, err
	}
	next, err := domain.Parse(doc)
	if err != nil {
		return nil, err
	}

	pending := &chain.Pending{
		Op:       chain.Revert,
		Snapshot: snap.Name,
		New:      &chain.Snapshot{Name: snap.Name, Disks: reverted, Definition: string(doc), State: snap.State},
		Dropped:  k.dropped(ctx, guest, next),
	}
	for _, path := range guest.Changes() {
		if guest.staysAttached(path, next, reverted) {
			continue
		}
		if err := k.checkDiscardable(ctx, guest, guest.Layers[path]); err != nil {
			return nil, err
		}
		pending.Retired = append(pending.Retired, path)
	}
	return pending, nil
}

// staysAttached reports whether an active layer is still a writable disk in the definition next, because the revert leaves
// that disk as it is.
func (s *subject) staysAttached(path string, next *domain.Domain, reverted map[string]string) bool {
	return slices.ContainsFunc(next.Disks, func(disk domain.Disk) bool {
		return reverted[disk.Target] == "" && s.Active[disk.Target] == path && disk.Role == model.RoleWritable
	})
}

// checkDiscardable refuses to discard a layer that anything but the guest depends on.
func (k reversion) checkDiscardable(ctx context.Context, guest *subject, layer chain.Layer) error {
	volume, found, err := k.volumeOf(ctx, layer)
	if err != nil || !found {
		return err
	}

	if !guest.running { // a rollback asks before it stops the guest
		refusal := k.Engine.Free(ctx, activation.Owner{Key: guest.work.Key}, volume, model.RoleWritable)
		if err := k.Locking().UnlessRetained(ctx, volume, refusal); err != nil {
			return err
		}
	}

	content := k.Engine.Describe(ctx, volume, "")
	for _, use := range content.Uses {
		byOtherGuest := use.UUID != guest.UUID && use.Guest != guest.Guest
		if byOtherGuest && use.Path != "" {
			return refuse.InUse("a revert would discard %s, which guest %s on %s also uses; remove it from that guest first",
				layer.Volume, use.Guest, use.Host)
		}
	}
	if len(content.Overlays) > 0 || volume.Frozen() {
		return refuse.InUse("a revert would discard %s, which is the backing image of an overlay outside the snapshots; "+
			"run the command on a host whose definition has that overlay", layer.Volume)
	}
	return nil
}
