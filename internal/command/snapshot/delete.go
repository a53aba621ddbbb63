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
)

// deletion is snapshot.delete. Start records the intent, or takes over that of a failed command. Finish then advances
// from the record each time a job has ended.
type deletion struct{ base }

type deletePlan struct {
	api.GuestSnapshotArgs
	// Creator is the command that created the snapshot, whose name can be reused.
	Creator string `json:"creator"`
	Record  string `json:"record"` // "vg/lv"
	// Size is that of the largest volume to be committed. qemu-img reports its progress only as a percentage.
	Size int64 `json:"size"`
}

func (p deletePlan) existsIn(t *chain.Tree) bool {
	s := t.Find(p.Name)
	return s != nil && (s.Command == p.Creator || p.Creator == "")
}

func (p deletePlan) success(note string) command.Verdict {
	return deps.Done("deleted snapshot %q of guest %s%s", p.Name, p.Guest, note)
}

func (p deletePlan) failure(why error, note string) command.Verdict {
	return deps.NotDone("cannot delete snapshot %q of guest %s: %v%s", p.Name, p.Guest, why, note)
}

func (k deletion) Place(ctx context.Context, a api.GuestSnapshotArgs) (string, error) {
	return k.place(ctx, a.Guest)
}

func (k deletion) Plan(ctx context.Context, a api.GuestSnapshotArgs) (command.Plan, error) {
	if a.Name == "" {
		return command.Plan{}, deps.BadRequest("specify the snapshot to delete; see 'virtlvm snapshot list %s'", a.Guest)
	}
	s, err := k.find(ctx, a.Guest)
	if err == nil {
		err = k.checkGuest(s, a.Name)
	}
	if err == nil && s.Pending == nil {
		err = k.checkSteps(ctx, s, a.Name)
	}
	if err != nil {
		return command.Plan{}, err
	}
	p := deletePlan{GuestSnapshotArgs: a, Creator: s.Find(a.Name).Command, Record: record.VolumeName(s.vg, s.UUID)}
	notes := []string{fmt.Sprintf("snapshot %q of guest %s is deleted", a.Name, s.Guest)}
	for _, step := range s.Deletion(a.Name) {
		if step.Commits() {
			notes = append(notes, step.Top.Volume+" is merged into "+step.Base.Volume)
		}
		v, _, unread := k.volumeOf(ctx, step.Top)
		tolerate.Log(ctx, "read the size of a layer", unread) // without it only the progress is missing
		p.Size = max(p.Size, v.Size)
	}
	return command.Plan{Targets: s.targets(), Record: p, Backend: true, Notes: notes}, nil
}

func (k deletion) Start(ctx context.Context, c command.Command, p deletePlan) error {
	s, err := k.open(ctx, c.Key, p.Guest)
	if err != nil || !p.existsIn(s.Tree) {
		return err
	}
	if err := k.checkGuest(s, p.Name); err != nil {
		return err
	}
	if s.Pending == nil {
		k.followPulls(ctx, s)
		k.reclaim(ctx, s)
		s.Pending = &chain.Pending{Op: chain.Delete, Snapshot: p.Name}
	}
	s.Pending.Command, s.Pending.Host = c.Key, k.Host
	return k.save(ctx, s)
}

func (k deletion) Status(ctx context.Context, c command.Command, p deletePlan) (command.Status, error) {
	if dom, running, _ := k.Local().Find(p.Guest); running && c.Cancelled == "" { //nolint:errcheck // Finish reports errors
		for _, d := range dom.Disks {
			if committing(d) && !d.MirrorReady {
				job, _ := k.Virt.BlockJob(ctx, dom.UUID, d.Target) //nolint:errcheck // without it only the progress is missing
				return command.Status{Where: command.Running, Progress: model.Progress{Phase: phaseMerge + " " + d.Source.Path, Done: job.Done, Total: job.End}}, nil
			}
		}
	}
	for _, phase := range []string{phaseMerge, phaseZero} {
		if id, running, err := k.currentJob(ctx, c.Key, phase); running || err != nil {
			s, _ := deps.JobStatus(ctx, k.Jobs, id)
			return command.Status{Where: command.Running, Progress: s.Progress}, err
		}
	}
	return command.Status{Where: command.Ended}, nil
}

// Cancel implements deps.Command. Finish aborts a block job, so that this cannot race with the pivot. Zeroing continues,
// because the guest cannot start until it is complete.
func (k deletion) Cancel(ctx context.Context, c command.Command) error {
	id, running, err := k.currentJob(ctx, c.Key, phaseMerge)
	if !running {
		return err
	}
	return k.Jobs.Stop(ctx, id)
}

func (k deletion) Finish(ctx context.Context, c command.Command, p deletePlan, status command.Status) (command.Verdict, error) {
	v, err := k.resume(ctx, c, p, status.Began)
	switch {
	case errors.Is(err, errMerging):
		return command.Verdict{Outcome: command.NotYet, Reason: err.Error(), Running: true}, nil
	case err != nil: // the holds may protect a job
		return v, err
	}
	return k.Conclude(ctx, c.Key, v)
}

func (k deletion) resume(ctx context.Context, c command.Command, p deletePlan, began error) (command.Verdict, error) {
	read, held := k.load, slices.Contains(k.Engine.Holding(), c.Key)
	if held { // reading without the lock takes longer
		read = k.identify
	}
	s, err := read(ctx, p.Guest)
	own := func() bool { return s.Pending != nil && s.Pending.Command == c.Key }
	if err == nil && (held || own()) {
		err = k.lock(ctx, c.Key, s)
	}
	switch {
	case deps.IsNotFound(err), err == nil && !held && !s.stored:
		return k.withoutRecord(ctx, c, p)
	case api.KindOf(err) == api.KindHeld && !held && k.elsewhere(ctx, p.Guest):
		return p.failure(errors.New("the guest was restarted on another host"), "; repeat the command"), nil
	case err != nil:
		return command.Verdict{}, err
	case own():
		return (&merger{deletion: k, s: s, c: c, plan: p}).run(ctx)
	case p.existsIn(s.Tree):
		k.catchUp(ctx, s)
		return p.failure(cmp.Or(began, errors.New("the command was interrupted; repeat it")), ""), nil
	}
	_, note, err := switcher(k).settleOwn(ctx, c.Key, switchPlan{SnapshotCreateArgs: api.SnapshotCreateArgs{Guest: p.Guest}}) // an empty record may remain
	return p.success(note), err
}

// elsewhere reports whether a guest runs on another host, where it keeps its record locked.
func (k deletion) elsewhere(ctx context.Context, guest string) bool {
	g, err := k.Lookup().Resolve(ctx, guest)
	return err == nil && g.Running() && g.Host != k.Host
}

// withoutRecord judges a deletion whose record was not found. That proves nothing if its VG is unavailable.
func (k deletion) withoutRecord(ctx context.Context, c command.Command, p deletePlan) (command.Verdict, error) {
	if p.Record == "" {
		return deps.NeverAcknowledged(c, "'virtlvm snapshot list "+p.Guest+"'"), nil
	}
	_, err := k.Engine.Lookup(ctx, p.Record)
	if deps.IsNotFound(err) {
		return p.success(""), nil
	}
	return p.failure(errors.New("the guest was renamed or replaced"), "; see 'virtlvm snapshot list'"), err
}

func (k deletion) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p deletePlan
	if err := deps.DecodePlanOrArgs(c, &p, &p.GuestSnapshotArgs); err != nil {
		return command.Verdict{}, err
	}
	s, err := k.load(ctx, p.Guest)
	switch {
	case deps.IsNotFound(err), err == nil && !s.stored:
		return k.withoutRecord(ctx, c, p)
	case err != nil:
		return command.Verdict{}, err
	case !p.existsIn(s.Tree):
		return p.success(""), nil
	case !k.Engine.Off(ctx, c.Executor):
		return deps.NotYet("%s may still be deleting the snapshot; see 'virtlvm snapshot list %s'", c.Executor, p.Guest), nil
	}
	return p.failure(errors.New(c.Executor+" failed"), "; repeat the command on any host"), nil
}

func (deletion) Result(_ context.Context, _ command.Command, p deletePlan) any {
	return api.GuestSnapshotResult{Guest: p.Guest, Name: p.Name}
}
