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
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// deletion is snapshot.delete. Start records the intent, or takes over that of a failed command. Finish then advances
// from the record each time a job has ended. The type merger describes the protocol.
type deletion struct{ base }

// deletePlan is the stored plan of a deletion.
type deletePlan struct {
	api.SnapshotDeleteArgs
	// Creator is the command that created the snapshot, whose name can be reused.
	Creator string `json:"creator"`
	Record  string `json:"record"` // "vg/lv"
	// Size is the size of the largest volume to be committed. qemu-img reports its progress only as a percentage.
	Size int64 `json:"size"`

	subject *subject // as planned; not stored
}

// existsIn reports whether a tree has the snapshot to delete, as opposed to a later one with its name.
func (p deletePlan) existsIn(tree *chain.Tree) bool {
	snap := tree.Find(p.Name)
	if snap == nil {
		return false
	}
	return snap.Command == p.Creator || p.Creator == ""
}

func (p deletePlan) success() error { return p.successWith(nil) }

// successWith also reports what the steps have noted in mergeState.Notes.
func (p deletePlan) successWith(storedNotes []string) error {
	lines := []api.Text{api.Textf("deleted snapshot %q of guest %s", p.Name, p.Guest)}
	for _, stored := range storedNotes {
		lines = append(lines, command.NoteOf(stored))
	}
	return kind.DoneWith(lines...)
}

func (p deletePlan) failure(why error) error {
	return kind.Failed("cannot delete snapshot %q of guest %s: %v", p.Name, p.Guest, why)
}

type deleteRun = kind.Run[deletePlan]

func (k deletion) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.SnapshotDeleteArgs, deletePlan]{
		Place: func(ctx context.Context, args api.SnapshotDeleteArgs) (string, error) {
			return k.Lookup().Place(ctx, args.Guest)
		},
		Plan:      k.Plan,
		Explain:   k.Explain,
		Work:      kind.Always(kind.Work[deletePlan]{Start: k.start, Status: k.status, Finish: k.finish, Cancel: k.cancel}),
		Judge:     k.judge,
		Unplanned: func(args api.SnapshotDeleteArgs) deletePlan { return deletePlan{SnapshotDeleteArgs: args} },
		Result: func(_ context.Context, r *deleteRun) any {
			return api.GuestSnapshotResult{Guest: r.Plan.Guest, Name: r.Plan.Name}
		},
	})
}

func (k deletion) Plan(ctx context.Context, args api.SnapshotDeleteArgs) (command.Plan, error) {
	if args.Name == "" {
		return command.Plan{}, refuse.BadRequest("specify the snapshot to delete; see %s", api.Advise("virtlvm snapshot list %s", args.Guest))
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
	if err := k.checkSelected(ctx, guest, args); err != nil {
		return command.Plan{}, err
	}
	if len(k.LUNWatch.Unusable()) > 0 { // a deletion that stops at its first tag can keep the guest from starting
		if err := k.SharedVGs().CheckAllLUNs(ctx, guest.vg); err != nil {
			return command.Plan{}, err
		}
	}
	if guest.Pending == nil {
		if err := k.checkSteps(ctx, guest, args.Name); err != nil {
			return command.Plan{}, err
		}
	}

	plan := deletePlan{SnapshotDeleteArgs: args, Creator: guest.Find(args.Name).Command, Record: record.VolumeName(guest.vg, guest.UUID)}
	plan.subject = guest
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

func (k deletion) start(ctx context.Context, r *deleteRun) error {
	guest, err := k.open(ctx, r.Key, r.Plan.Guest)
	if err != nil {
		return err
	}
	if !r.Plan.existsIn(guest.Tree) {
		return nil
	}
	if err := k.checkDelegate(ctx, guest, chain.Delete, r.Plan.Name); err != nil {
		return err
	}
	if err := k.checkGuest(guest, r.Plan.Name); err != nil {
		return err
	}
	if err := k.checkSelected(ctx, guest, r.Plan.SnapshotDeleteArgs); err != nil {
		return err
	}

	if guest.Pending == nil {
		k.recordPulls(ctx, guest)
		k.reclaim(ctx, guest)
		guest.Pending = &chain.Pending{Op: chain.Delete, Snapshot: r.Plan.Name}
	}
	guest.Pending.Command = r.Key
	guest.Pending.Host = k.Host
	return k.save(ctx, guest)
}

func (k deletion) status(ctx context.Context, r *deleteRun) (command.Status, error) {
	// A cancelled command does not wait for its block job, which Finish aborts.
	dom, running, _ := k.Local().Find(r.Plan.Guest) //nolint:errcheck // Finish reports errors
	if running && r.Cancelled == "" {
		if progress, copying := k.blockCommitProgress(ctx, dom); copying {
			return command.Status{State: command.Running, Progress: progress}, nil
		}
	}

	for _, phase := range []string{phaseMerge, phaseZero} {
		id, running, err := k.currentJob(ctx, r.Key, phase)
		if running || err != nil {
			status, _ := kind.JobStatus(ctx, k.Jobs, id)
			return command.Status{State: command.Running, Progress: status.Progress}, err
		}
	}
	return command.Status{State: command.Ended}, nil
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

// cancel stops the job of an offline merge. Finish aborts a block job, so that this cannot race with the pivot. Zeroing
// continues, because the guest cannot start until it is complete.
func (k deletion) cancel(ctx context.Context, r *deleteRun) error {
	id, running, err := k.currentJob(ctx, r.Key, phaseMerge)
	if !running {
		return err
	}
	return k.Jobs.Stop(ctx, id)
}

func (k deletion) finish(ctx context.Context, r *deleteRun) error {
	err := k.resume(ctx, r)
	if errors.Is(err, errMerging) {
		return kind.Waiting("%v", err)
	}
	return err
}

// resume continues the deletion if the record has it as pending, and otherwise finds out how it has ended.
func (k deletion) resume(ctx context.Context, r *deleteRun) error {
	hasHolds := slices.Contains(k.Engine.Holding(), r.Key)
	guest, err := k.reopen(ctx, r.Key, r.Plan.Guest, hasHolds)
	if inventory.IsGone(err) {
		return k.withoutRecord(ctx, r)
	}
	if api.KindOf(err) == api.KindHeld && !hasHolds && k.elsewhere(ctx, r.Plan.Guest) {
		r.Note("repeat the command")
		return r.Plan.failure(errors.New("the guest was restarted on another host"))
	}
	if err != nil {
		return err
	}

	switch {
	case !hasHolds && !guest.stored:
		return k.withoutRecord(ctx, r)
	case guest.hasPending(r.Key):
		m := &merger{deletion: k, guest: guest, cmd: r.Attempt, plan: r.Plan}
		return m.run(ctx)
	case r.Plan.existsIn(guest.Tree):
		k.catchUp(ctx, guest)
		return r.Plan.failure(cmp.Or(r.Status.StartErr, errors.New("the command was interrupted; repeat it")))
	}

	// The snapshot is gone, but an empty record may remain.
	tidyPlan := switchPlan{SnapshotCreateArgs: api.SnapshotCreateArgs{Guest: r.Plan.Guest}}
	_, notes, err := switcher(k).endOwn(ctx, r.Key, tidyPlan)
	if err != nil {
		return err
	}
	addNotes(r.Attempt, notes)
	return r.Plan.success()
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
func (k deletion) withoutRecord(ctx context.Context, r *deleteRun) error {
	if r.Plan.Record == "" {
		return kind.NeverAcknowledged(r.Command, api.Advise("virtlvm snapshot list %s", r.Plan.Guest).String())
	}

	_, err := k.Engine.Lookup(ctx, r.Plan.Record)
	if inventory.IsGone(err) {
		return r.Plan.success()
	}
	if err != nil {
		return err
	}
	r.Note("see %s", api.Advise("virtlvm snapshot list"))
	return r.Plan.failure(errors.New("the guest was renamed or replaced"))
}

func (k deletion) judge(ctx context.Context, r *deleteRun) error {
	guest, err := k.load(ctx, r.Plan.Guest)
	if inventory.IsGone(err) {
		return k.withoutRecord(ctx, r)
	}
	if err != nil {
		return err
	}

	switch {
	case !guest.stored:
		return k.withoutRecord(ctx, r)
	case !r.Plan.existsIn(guest.Tree):
		return r.Plan.success()
	case r.Disowned && !guest.hasPending(r.Key): // without the intent, it has no job
		r.Note("repeat it")
		return r.Plan.failure(errors.New(r.Executor + " has no record of the command"))
	case !k.Engine.Off(ctx, r.Executor):
		return kind.Undecided("%s may still be deleting the snapshot; see %s",
			r.Executor, api.Advise("virtlvm snapshot list %s", r.Plan.Guest))
	}
	r.Note("repeat the command on any host")
	return r.Plan.failure(errors.New(r.Executor + " failed"))
}
