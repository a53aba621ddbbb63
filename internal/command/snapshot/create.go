package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
)

// creation is snapshot.create. It freezes the active layers of a guest, and gives it an empty overlay above each.
//
// Steps:
//  1. Lock the record, check the guest, and acquire its active layers exclusively.
//  2. Store the intent, chain.Pending, with the new snapshot and the names of the overlays.
//  3. Create the overlays, and store Pending.Ready.
//  4. Tag the active layers as frozen.
//  5. Switch the guest to the overlays. For a stopped guest, that changes the definition on this host. A running one is
//     switched by libvirt, while its agent, if any, keeps the file systems frozen.
//  6. Update the definitions on all hosts, and store the tree with the snapshot and without the intent.
//
// Commit point: while the guest runs, libvirt's switch in step 5. Otherwise the first tag in step 4, from which no host can
// start the guest from its previous disks. If the tags or the change of the definition fail for certain, abort withdraws
// Pending.Ready, and the operation is undone unless the definition has an overlay.
//
// After a crash: before the commit point, the guest's disks are unchanged, and completeOrUndo removes the overlays and the tags.
// After it, that function repeats steps 4 and 6. It also thaws a guest that still runs. Finish calls it when the daemon
// returns. If the host stays down, Recover does before the guest's next start, and so does the next snapshot command on
// any host.
type creation struct {
	switcher
	// completed passes a completedSwitch from Start to Finish by command key. Without one, Finish locks and reads the record again.
	completed *sync.Map
}

// completedSwitch is what the result says about a switch that Start has completed.
type completedSwitch struct {
	tree  *chain.Tree
	notes []string
}

// defaultNameLayout formats the time after which a snapshot is named by default.
const defaultNameLayout = "20060102T150405Z"

func (k creation) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.SnapshotCreateArgs, switchPlan]{
		Brief: true,
		Place: func(ctx context.Context, args api.SnapshotCreateArgs) (string, error) {
			return k.Lookup().Place(ctx, args.Guest)
		},
		Plan:    k.Plan,
		Explain: k.Explain,
		Work:    switchWork(k.start, k.finish),
		Judge:   k.judge,
		Unplanned: func(args api.SnapshotCreateArgs) switchPlan {
			return switchPlan{SnapshotCreateArgs: args, Op: chain.Create}
		},
		Result: switchResult,
	})
}

func (k creation) Plan(ctx context.Context, args api.SnapshotCreateArgs) (command.Plan, error) {
	timestamp := k.Now().UTC().Format(defaultNameLayout)
	if err := chain.CheckText(cmp.Or(args.Name, timestamp), args.Description); err != nil {
		return command.Plan{}, refuse.BadRequest("%v", err)
	}
	if _, err := lifetime(args); err != nil {
		return command.Plan{}, err
	}

	guest, err := k.findForPlan(ctx, args)
	if err != nil {
		return command.Plan{}, err
	}
	if err := k.checkDelegate(ctx, guest, chain.Create, args.Name); err != nil {
		return command.Plan{}, err
	}
	if args.Name == "" {
		args.Name = guest.unusedName(timestamp)
	}
	if guest.Pending == nil { // otherwise Start checks the state in which that operation ends
		if _, err := k.intend(ctx, guest, args); err != nil {
			return command.Plan{}, err
		}
	}

	plan := switchPlan{SnapshotCreateArgs: args, Op: chain.Create}
	api.WarnAll(ctx, api.WarnNotChecked, guest.current.Caveats())
	if excluded := k.excluded(guest); len(excluded) > 0 {
		plan.Note = storedNote("not included because of snapshot='no': " + strings.Join(excluded, ", "))
	}
	return k.accept(guest, plan)
}

// findForPlan skips the record of a running guest unless a name must be chosen, or snapshots counted. Reading the record
// without its lock takes two LVM reports, and Start repeats all checks under the lock.
func (k creation) findForPlan(ctx context.Context, args api.SnapshotCreateArgs) (*subject, error) {
	if err := k.Registry.States().Fetch(ctx, args.Guest); err != nil {
		return nil, err
	}
	_, mustCount := command.DelegateOf(ctx)
	needsRecord := args.Name == "" || mustCount
	guest, err := k.identify(ctx, args.Guest)
	if err == nil && guest.running && !needsRecord {
		return guest, nil
	}
	return k.find(ctx, args.Guest)
}

// unusedName returns the first of PREFIX, PREFIX-2, PREFIX-3 and so on that no snapshot has.
func (s *subject) unusedName(prefix string) string {
	name := prefix
	for n := 2; s.Find(name) != nil; n++ {
		name = fmt.Sprint(prefix, "-", n)
	}
	return name
}

// intend checks the guest, adds its disks to the tree and describes the operation.
func (k creation) intend(ctx context.Context, guest *subject, args api.SnapshotCreateArgs) (*chain.Pending, error) {
	if err := k.check(guest, args.Name); err != nil {
		return nil, err
	}
	freeze, err := k.shouldFreeze(ctx, guest)
	if err != nil {
		return nil, err
	}
	disks, definition, err := k.captureDisks(ctx, guest)
	if err != nil {
		return nil, err
	}

	return &chain.Pending{
		Op:       chain.Create,
		Snapshot: args.Name,
		Thaw:     freeze,
		Retired:  slices.Sorted(maps.Values(disks)),
		New: &chain.Snapshot{
			Name:        args.Name,
			Description: args.Description,
			Parent:      guest.Current,
			Created:     k.Now().UTC(),
			Running:     guest.running,
			Disks:       disks,
			Definition:  string(definition),
		},
	}, nil
}

// check refuses a name that is taken, and a guest whose current definition is not on this host.
func (k creation) check(guest *subject, name string) error {
	switch {
	case guest.Find(name) != nil:
		return refuse.InUse("guest %s already has a snapshot %q; choose another name", guest.Guest, name)
	case guest.dom == nil:
		return refuse.BadRequest("guest %s is not defined on %s; define it with %s",
			guest.Guest, k.Host, api.Advise("virtlvm snapshot repair %s", guest.Guest))
	case guest.outdated != "":
		return refuse.InUse("the definition of guest %s on %s refers to %s, which is missing or outdated; "+
			"run %s, or correct it with %s",
			guest.Guest, k.Host, guest.outdated, api.Advise("virtlvm snapshot repair %s", guest.Guest), api.Advise("virsh edit"))
	}
	return guest.current.CheckCurrent()
}

// shouldFreeze reports whether the guest's agent is to freeze its file systems during the switch.
func (k creation) shouldFreeze(ctx context.Context, guest *subject) (bool, error) {
	if !guest.running {
		return false, nil
	}
	process, err := k.Local().Running(guest.Guest)
	if err != nil {
		return false, err
	}

	agentCanAnswer := process.State == guestdisk.StateRunning && domain.HasAgent(process.XML)
	return agentCanAnswer && !guestcheck.NoFreeze(ctx, k.Records(), guest.UUID), nil
}

func (k creation) start(ctx context.Context, r *switchRun) error {
	guest, done, err := k.openPlanned(ctx, r.Key, r.Plan)
	if err != nil || done {
		return err
	}
	if err := k.checkDelegate(ctx, guest, chain.Create, r.Plan.Name); err != nil {
		return err
	}
	if err := k.recordModifications(ctx, guest); err != nil {
		return err
	}

	pending, err := k.intend(ctx, guest, r.Plan.SnapshotCreateArgs)
	if err != nil {
		return err
	}
	pending.New.Command = r.Key
	if err := k.setExpiry(ctx, guest, r.Plan.SnapshotCreateArgs, pending.New); err != nil {
		return err
	}
	if err := k.Registry.States().Fetch(ctx, guest.Guest); err != nil { // the guest may have run elsewhere since the plan
		return err
	}
	pending.New.State, err = k.Local().State(guest.dom)
	if err != nil {
		return err
	}
	if err := k.prepare(ctx, guest, pending, pending.New.Disks); err != nil {
		return err
	}

	if !guest.running {
		return k.switchStopped(ctx, guest)
	}
	if err := k.switchLive(ctx, guest); err != nil {
		return err
	}
	return k.completeLive(ctx, guest)
}

// completeLive completes a switch while the record is open and the LVM reports are recent. Unless the guest still runs and
// has its overlays, it leaves the decision to Finish.
func (k creation) completeLive(ctx context.Context, guest *subject) error {
	if err := k.rereadDomain(guest); err != nil {
		return err
	}
	if !guest.running || !guest.switched() {
		return nil
	}

	notes, err := k.completeOrUndo(ctx, guest)
	if err != nil {
		return err
	}
	k.completed.Store(guest.work.Key, completedSwitch{guest.Tree, notes})
	return nil
}

func (k creation) finish(ctx context.Context, r *switchRun) error {
	passed, _ := k.completed.LoadAndDelete(r.Key)
	completed, isCompleted := passed.(completedSwitch)
	if !isCompleted {
		return k.switcher.finish(ctx, r)
	}
	addNotes(r.Attempt, completed.notes)
	return r.Plan.success(completed.tree)
}

// recordModifications replaces the tag of a layer that virsh has written with a mark on the existing snapshots,
// because the tag would also invalidate the new one.
func (k creation) recordModifications(ctx context.Context, guest *subject) error {
	for _, layer := range guest.Layers {
		if layer.Foreign {
			continue
		}
		volume, found, err := k.volumeOf(ctx, layer)
		if err != nil {
			return err
		}
		modified := found && volume.HasTag(model.TagModified)
		if !modified || len(guest.Snapshots) == 0 {
			continue
		}

		// The mark is stored before the tag is removed.
		guest.Written(layer.Path)
		if err := k.save(ctx, guest); err != nil {
			return err
		}
		if _, err := k.Engine.Acquire(ctx, guest.work, layer.Volume, model.RoleWritable); err != nil {
			return err
		}
		if err := k.Engine.Retag(ctx, guest.work, volume, nil, []string{model.TagModified}); err != nil {
			return err
		}
	}
	return nil
}

// switchLive switches a running guest to the overlays. It runs no LVM command while the file systems are frozen.
func (k creation) switchLive(ctx context.Context, guest *subject) error {
	if err := k.PausedGuests().ActivatePaused(ctx, guest.UUID); err != nil {
		return err
	}

	pending := guest.Pending
	var freezeErr error
	if pending.Thaw {
		freezeErr = k.Virt.Freeze(ctx, guest.UUID)
	}

	switchErr := k.captureAndSwitch(ctx, guest)

	// Thaw whatever has failed, even in a cancelled command. If that fails too, the flag stays, and Finish tries again.
	if pending.Thaw {
		thawErr := k.Virt.Thaw(context.WithoutCancel(ctx), guest.UUID)
		pending.Thaw = !rpc.IsThawed(thawErr)

		// A switch that has not been answered can still take place after the thaw.
		doubt := cmp.Or(freezeErr, thawErr)
		pending.New.Quiesced = doubt == nil && switchErr == nil
		if doubt != nil && switchErr == nil {
			api.Warn(ctx, api.WarnOther, "", "the snapshot is only crash-consistent: %v", doubt)
		}
	}
	if switchErr != nil {
		return switchErr
	}
	return k.save(ctx, guest)
}

// captureAndSwitch is the instant of a running guest's snapshot: it takes the time and the state files, and has libvirt
// switch the disks.
func (k creation) captureAndSwitch(ctx context.Context, guest *subject) error {
	pending := guest.Pending
	pending.New.Created = k.Now().UTC()
	state, err := k.Local().State(guest.dom)
	if err != nil {
		return err
	}
	pending.New.State = state

	var targets []string
	for _, drive := range guest.dom.Drives {
		targets = append(targets, drive.Target)
	}
	overlays := map[string]api.Image{}
	for target, overlay := range pending.Overlays {
		overlays[target] = overlay.Image
	}
	return k.Virt.SwitchToOverlays(ctx, guest.UUID, targets, overlays)
}
