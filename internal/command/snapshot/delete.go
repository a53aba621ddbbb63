package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/libvirt/domain"
)

// deletion is snapshot.delete. Start records the intent, or takes over that of a failed command. Finish then advances
// from the record each time a job has ended. The type merger describes the protocol.
type deletion struct{ base }

// deletePlan is the stored plan of a deletion.
type deletePlan struct {
	api.GuestSnapshotArgs
	// Creator is the command that created the snapshot, whose name can be reused.
	Creator string `json:"creator"`
	Record  string `json:"record"` // "vg/lv"
	// Size is the size of the largest volume to be committed. qemu-img reports its progress only as a percentage.
	Size int64 `json:"size"`
}

// existsIn reports whether a tree has the snapshot to delete, as opposed to a later one with its name.
func (p deletePlan) existsIn(tree *chain.Tree) bool {
	snap := tree.Find(p.Name)
	if snap == nil {
		return false
	}
	return snap.Command == p.Creator || p.Creator == ""
}

func (p deletePlan) success(note string) command.Verdict {
	return deps.Done("deleted snapshot %q of guest %s%s", p.Name, p.Guest, note)
}

func (p deletePlan) failure(why error, note string) command.Verdict {
	return deps.NotDone("cannot delete snapshot %q of guest %s: %v%s", p.Name, p.Guest, why, note)
}

func (k deletion) Place(ctx context.Context, args api.GuestSnapshotArgs) (string, error) {
	return k.place(ctx, args.Guest)
}

func (k deletion) Plan(ctx context.Context, args api.GuestSnapshotArgs) (command.Plan, error) {
	if args.Name == "" {
		return command.Plan{}, deps.BadRequest("specify the snapshot to delete; see %s", api.Advise("virtlvm snapshot list %s", args.Guest))
	}
	guest, err := k.find(ctx, args.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	if err := k.checkDelegate(ctx, guest, chain.Delete, args.Name); err != nil {
		return command.Plan{}, err
	}
	if err := k.checkGuest(guest, args.Name); err != nil {
		return command.Plan{}, err
	}
	if len(k.LUNWatch.Unusable()) > 0 { // a deletion that stops at its first tag can keep the guest from starting
		if err := k.CheckAllLUNs(ctx, guest.vg); err != nil {
			return command.Plan{}, err
		}
	}
	if guest.Pending == nil {
		if err := k.checkSteps(ctx, guest, args.Name); err != nil {
			return command.Plan{}, err
		}
	}

	plan := deletePlan{GuestSnapshotArgs: args, Creator: guest.Find(args.Name).Command, Record: record.VolumeName(guest.vg, guest.UUID)}
	notes := []string{fmt.Sprintf("snapshot %q of guest %s is deleted", args.Name, guest.Guest)}
	for _, step := range guest.Deletion(args.Name) {
		if step.Commits() {
			notes = append(notes, step.Top.Volume+" is merged into "+step.Base.Volume)
		}
		top, _, err := k.volumeOf(ctx, step.Top)
		tolerate.Log(ctx, "read the size of a layer", err) // without it only the progress is missing
		plan.Size = max(plan.Size, top.Size)
	}
	return command.Plan{Targets: guest.targets(), Record: plan, Backend: true, Notes: notes}, nil
}

func (k deletion) Start(ctx context.Context, cmd command.Command, plan deletePlan) error {
	guest, err := k.open(ctx, cmd.Key, plan.Guest)
	if err != nil {
		return err
	}
	if !plan.existsIn(guest.Tree) {
		return nil
	}
	if err := k.checkDelegate(ctx, guest, chain.Delete, plan.Name); err != nil {
		return err
	}
	if err := k.checkGuest(guest, plan.Name); err != nil {
		return err
	}

	if guest.Pending == nil {
		k.followPulls(ctx, guest)
		k.reclaim(ctx, guest)
		guest.Pending = &chain.Pending{Op: chain.Delete, Snapshot: plan.Name}
	}
	guest.Pending.Command = cmd.Key
	guest.Pending.Host = k.Host
	return k.save(ctx, guest)
}

func (k deletion) Status(ctx context.Context, cmd command.Command, plan deletePlan) (command.Status, error) {
	// A cancelled command does not wait for its block job, which Finish aborts.
	dom, running, _ := k.Local().Find(plan.Guest) //nolint:errcheck // Finish reports errors
	if running && cmd.Cancelled == "" {
		if progress, copying := k.blockCommitProgress(ctx, dom); copying {
			return command.Status{Where: command.Running, Progress: progress}, nil
		}
	}

	for _, phase := range []string{phaseMerge, phaseZero} {
		id, running, err := k.currentJob(ctx, cmd.Key, phase)
		if running || err != nil {
			status, _ := deps.JobStatus(ctx, k.Jobs, id)
			return command.Status{Where: command.Running, Progress: status.Progress}, err
		}
	}
	return command.Status{Where: command.Ended}, nil
}

// blockCommitProgress reports whether a running guest has a block commit that is still copying, and how far that is.
func (k deletion) blockCommitProgress(ctx context.Context, dom *domain.Domain) (progress model.Progress, copying bool) {
	for _, disk := range dom.Disks {
		if committing(disk) && !disk.MirrorReady {
			job, _ := k.Virt.BlockJob(ctx, dom.UUID, disk.Target) //nolint:errcheck // without it only the progress is missing
			return model.Progress{Phase: phaseMerge + " " + disk.Source.Path, Done: job.Done, Total: job.End}, true
		}
	}
	return model.Progress{}, false
}

// Cancel implements deps.Command. Finish aborts a block job, so that this cannot race with the pivot. Zeroing continues,
// because the guest cannot start until it is complete.
func (k deletion) Cancel(ctx context.Context, cmd command.Command) error {
	id, running, err := k.currentJob(ctx, cmd.Key, phaseMerge)
	if !running {
		return err
	}
	return k.Jobs.Stop(ctx, id)
}

func (k deletion) Finish(ctx context.Context, cmd command.Command, plan deletePlan, status command.Status) (command.Verdict, error) {
	verdict, err := k.resume(ctx, cmd, plan, status.Began)
	if errors.Is(err, errMerging) {
		return command.Verdict{Outcome: command.NotYet, Reason: err.Error(), Running: true}, nil
	}
	if err != nil { // keep the holds, which may protect a job
		return verdict, err
	}
	return k.Conclude(ctx, cmd.Key, verdict)
}

// resume continues the deletion if the record has it as pending, and otherwise finds out how it has ended. startErr is the
// error of Start, if any.
func (k deletion) resume(ctx context.Context, cmd command.Command, plan deletePlan, startErr error) (command.Verdict, error) {
	hasHolds := slices.Contains(k.Engine.Holding(), cmd.Key)
	guest, err := k.reopen(ctx, cmd.Key, plan.Guest, hasHolds)
	if deps.IsNotFound(err) {
		return k.withoutRecord(ctx, cmd, plan)
	}
	if api.KindOf(err) == api.KindHeld && !hasHolds && k.elsewhere(ctx, plan.Guest) {
		return plan.failure(errors.New("the guest was restarted on another host"), "; repeat the command"), nil
	}
	if err != nil {
		return command.Verdict{}, err
	}

	switch {
	case !hasHolds && !guest.stored:
		return k.withoutRecord(ctx, cmd, plan)
	case guest.hasPending(cmd.Key):
		m := &merger{deletion: k, guest: guest, cmd: cmd, plan: plan}
		return m.run(ctx)
	case plan.existsIn(guest.Tree):
		k.catchUp(ctx, guest)
		return plan.failure(cmp.Or(startErr, errors.New("the command was interrupted; repeat it")), ""), nil
	}

	// The snapshot is gone, but an empty record may remain.
	tidyPlan := switchPlan{SnapshotCreateArgs: api.SnapshotCreateArgs{Guest: plan.Guest}}
	_, note, err := switcher(k).settleOwn(ctx, cmd.Key, tidyPlan)
	return plan.success(note), err
}

// reopen reads the guest of a deletion. It locks the record only if the command has holds or is pending there.
func (k deletion) reopen(ctx context.Context, key, name string, hasHolds bool) (*subject, error) {
	read := k.load
	if hasHolds { // reading without the lock takes longer
		read = k.identify
	}
	guest, err := read(ctx, name)
	if err != nil {
		return nil, err
	}

	if hasHolds || guest.hasPending(key) {
		if err := k.lock(ctx, key, guest); err != nil {
			return nil, err
		}
	}
	return guest, nil
}

// elsewhere reports whether a guest runs on another host, where it keeps its record locked.
func (k deletion) elsewhere(ctx context.Context, name string) bool {
	current, err := k.Lookup().Resolve(ctx, name)
	return err == nil && current.Running() && current.Host != k.Host
}

// withoutRecord judges a deletion whose record was not found. That proves nothing if its VG is unavailable.
func (k deletion) withoutRecord(ctx context.Context, cmd command.Command, plan deletePlan) (command.Verdict, error) {
	if plan.Record == "" {
		return deps.NeverAcknowledged(cmd, api.Advise("virtlvm snapshot list %s", plan.Guest)), nil
	}

	_, err := k.Engine.Lookup(ctx, plan.Record)
	if deps.IsNotFound(err) {
		return plan.success(""), nil
	}
	return plan.failure(errors.New("the guest was renamed or replaced"), "; see 'virtlvm snapshot list'"), err
}

func (k deletion) Investigate(ctx context.Context, cmd command.Command) (command.Verdict, error) {
	var plan deletePlan
	if err := deps.DecodePlanOrArgs(cmd, &plan, &plan.GuestSnapshotArgs); err != nil {
		return command.Verdict{}, err
	}

	guest, err := k.load(ctx, plan.Guest)
	if deps.IsNotFound(err) {
		return k.withoutRecord(ctx, cmd, plan)
	}
	if err != nil {
		return command.Verdict{}, err
	}

	switch {
	case !guest.stored:
		return k.withoutRecord(ctx, cmd, plan)
	case !plan.existsIn(guest.Tree):
		return plan.success(""), nil
	case cmd.Disowned && !guest.hasPending(cmd.Key): // without the intent, it has no job
		return plan.failure(errors.New(cmd.Executor+" has no record of the command"), "; repeat it"), nil
	case !k.Engine.Off(ctx, cmd.Executor):
		return deps.NotYet("%s may still be deleting the snapshot; see %s",
			cmd.Executor, api.Advise("virtlvm snapshot list %s", plan.Guest)), nil
	}
	return plan.failure(errors.New(cmd.Executor+" failed"), "; repeat the command on any host"), nil
}

func (deletion) Result(_ context.Context, _ command.Command, plan deletePlan) any {
	return api.GuestSnapshotResult{Guest: plan.Guest, Name: plan.Name}
}
