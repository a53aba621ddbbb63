package move

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/guest/migrate"
	"virtlvm/internal/command/guest/migrate/withvolumes"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/sequence"
	"virtlvm/internal/disk/copyplan"
)

// guestMove implements guest.move: it moves a guest's disks to a VG or directory, all or none, or migrates the guest.
type guestMove struct{ mover }

// guestMovePlan is the stored plan of a guest.move. Only one of its four forms is set.
type guestMovePlan struct {
	// movePlan moves disks within this host.
	movePlan
	// Migration moves the guest to another host.
	Migration *migrate.MigrationPlan `json:"migration,omitempty"`
	// WithVolumes moves the guest to another host, and copies its disks on the way.
	WithVolumes *withvolumes.Plan `json:"with_volumes,omitempty"`
	// Stages are run as sub-commands, followed by those of Flatten; see guest_stages.go.
	Stages  []api.GuestMoveArgs `json:"stages,omitempty"`
	Flatten []api.FlattenArgs   `json:"flatten,omitempty"`
	// Prune lists the sources that are deleted after all other stages.
	Prune []string `json:"prune,omitempty"`

	// request is all that is known of a command whose executor never replied.
	request api.GuestMoveArgs
}

type guestMoveRun = kind.Run[guestMovePlan]

func (k guestMove) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.GuestMoveArgs, guestMovePlan]{
		Place: func(ctx context.Context, args api.GuestMoveArgs) (string, error) {
			return k.Lookup().Place(ctx, args.Guest)
		},
		Plan:      k.Plan,
		Explain:   k.explain,
		Work:      k.chooseForm,
		Judge:     k.judgeForm,
		Unplanned: func(args api.GuestMoveArgs) guestMovePlan { return guestMovePlan{request: args} },
		Result:    func(_ context.Context, r *guestMoveRun) any { return r.Plan.resultOfForm() },
	})
}

// migration returns the migration that leaves the disks where they are.
func (k guestMove) migration() migrate.Migration { return migrate.Migration(k.mover) }

// movesDisks reports whether a request has a destination for the guest's disks.
func movesDisks(args api.GuestMoveArgs) bool { return args.ToVG != "" || args.ToDir != "" }

// Plan selects the form of a move.
func (k guestMove) Plan(ctx context.Context, args api.GuestMoveArgs) (command.Plan, error) {
	if err := checkGuestMoveArgs(args); err != nil {
		return command.Plan{}, err
	}
	if args.DeleteSource {
		return k.planWithDeletion(ctx, args)
	}
	if args.ToHost != "" && movesDisks(args) {
		return k.planToHostWithDisks(ctx, args)
	}
	if args.ToHost != "" {
		return k.planToHost(ctx, args)
	}

	if err := copyplan.ThinFormat(args.Thin, &args.Format); err != nil {
		return command.Plan{}, err
	}
	if args.Backing {
		staged, needed, err := k.planFlattening(ctx, args)
		if err != nil || needed {
			return staged, err
		}
	}
	return k.planToStorage(ctx, args)
}

// checkGuestMoveArgs refuses options that do not fit together.
func checkGuestMoveArgs(args api.GuestMoveArgs) error {
	if err := refuse.InvalidBandwidth(args.Bandwidth); err != nil {
		return err
	}

	toHost := args.ToHost != ""
	onlyToVG := args.ToVG != "" && !toHost
	tunesMigration := args.MaxDowntime != 0 || args.AutoConverge
	switch {
	case !movesDisks(args) && !toHost:
		return refuse.BadRequest("no destination for guest %s; specify --to-vg, --to-dir or --to-host", args.Guest)
	case args.ToVG != "" && args.ToDir != "":
		return refuse.BadRequest("--to-vg and --to-dir cannot be used together")
	case tunesMigration && !toHost:
		return refuse.BadRequest("--max-downtime and --auto-converge require --to-host")
	case args.Thin && args.ToVG == "":
		return refuse.BadRequest("--thin requires --to-vg")
	case args.Backing && !onlyToVG:
		return refuse.BadRequest("--with-backing requires --to-vg, and cannot be used with --to-host")
	case args.DeleteSource && !movesDisks(args):
		return refuse.BadRequest("--delete-source requires --to-vg or --to-dir")
	case toHost && args.Name != "":
		return refuse.BadRequest("--name cannot be used with --to-host")
	}
	return nil
}

// planToHostWithDisks plans a move of both the guest and its disks: in stages, or else as one migration.
func (k guestMove) planToHostWithDisks(ctx context.Context, args api.GuestMoveArgs) (command.Plan, error) {
	if staged, ok := k.planStages(ctx, args); ok {
		return staged, nil
	}
	plan, err := k.withVolumes().Plan(ctx, args)
	plan.Record = map[string]any{"with_volumes": plan.Record} // decoded as guestMovePlan.WithVolumes
	return plan, err
}

// planToHost plans a migration, which is offline if the guest is not running.
func (k guestMove) planToHost(ctx context.Context, args api.GuestMoveArgs) (command.Plan, error) {
	if len(args.Disks) > 0 || args.Format != "" {
		return command.Plan{}, refuse.BadRequest("--disk and --format cannot be used with --to-host")
	}
	_, isRunning, err := k.Local().Find(args.Guest)
	if err != nil {
		return command.Plan{}, err
	}

	args.AutoConverge = args.AutoConverge && isRunning
	plan, err := k.migration().PlanMove(ctx, api.MigrateArgs{
		Guest:            args.Guest,
		To:               args.ToHost,
		Persistent:       true,
		UndefineSource:   true,
		Offline:          !isRunning,
		With:             args.With,
		MigrationOptions: args.MigrationOptions,
	})
	plan.Record = map[string]any{"migration": plan.Record} // decoded as guestMovePlan.Migration
	return plan, err
}

func (k guestMove) explain(ctx context.Context, d *command.Description, plan guestMovePlan) error {
	plan.explain(d)
	if plan.Migration != nil {
		plan.Migration.Explain(ctx, d)
	}
	if plan.WithVolumes != nil {
		plan.WithVolumes.Explain(ctx, d)
	}
	for _, stage := range plan.Stages {
		if stage.ToHost != "" {
			d.Change(command.GuestObject(stage.Guest, ""), "host", k.Host, stage.ToHost)
		}
	}
	for _, flatten := range plan.Flatten {
		d.Change(command.Object{Name: "volume " + flatten.Volume}, "backing images", "needed", "")
	}
	for _, name := range plan.Prune {
		source, err := k.Engine.Lookup(ctx, name)
		if err != nil {
			return err
		}
		d.Lose(command.VolumeObject(name, source.ID), "the original, once the guest uses the copy").Detail = api.FormatSize(source.Size)
	}
	return nil
}

// chooseForm returns the work for the form of a plan.
func (k guestMove) chooseForm(plan guestMovePlan) kind.Work[guestMovePlan] {
	switch {
	case plan.Stages != nil:
		return sequence.Work(k.stages(), k.finishStages)
	case plan.WithVolumes != nil:
		return workOn(*plan.WithVolumes, k.withVolumes().Work())
	case plan.Migration != nil:
		return workOn(*plan.Migration, k.migration().Work(*plan.Migration))
	}
	work := k.chooseWork(plan.movePlan)
	work.Finish = notingLeftDisks(work.Finish)
	return workOn(plan.movePlan, work)
}

// notingLeftDisks ends the result of a success with the disks that were not selected.
func notingLeftDisks(finish func(context.Context, *moveRun) error) func(context.Context, *moveRun) error {
	return func(ctx context.Context, r *moveRun) error {
		outcome := finish(ctx, r)
		if kind.OutcomeOf(outcome) == command.Done {
			noteAll(r.Attempt, r.Plan.leftNotes())
		}
		return outcome
	}
}

// workOn turns the work for one form of a plan into that of the command.
func workOn[P any](form P, work kind.Work[P]) kind.Work[guestMovePlan] {
	runOf := func(r *guestMoveRun) *kind.Run[P] { return &kind.Run[P]{Attempt: r.Attempt, Plan: form} }
	adapt := func(step func(context.Context, *kind.Run[P]) error) func(context.Context, *guestMoveRun) error {
		if step == nil {
			return nil
		}
		return func(ctx context.Context, r *guestMoveRun) error { return step(ctx, runOf(r)) }
	}

	whole := kind.Work[guestMovePlan]{
		Start:        adapt(work.Start),
		WhileRunning: adapt(work.WhileRunning),
		Finish:       adapt(work.Finish),
		Cancel:       adapt(work.Cancel),
	}
	if work.Status != nil {
		whole.Status = func(ctx context.Context, r *guestMoveRun) (command.Status, error) { return work.Status(ctx, runOf(r)) }
	}
	return whole
}

// judgeForm determines the outcome while the executor is unavailable.
func (k guestMove) judgeForm(ctx context.Context, r *guestMoveRun) error {
	plan := r.Plan
	switch {
	case !r.IsPlanned:
		return k.judgeRequest(ctx, r.Command, plan.request)
	case plan.Stages != nil:
		return kind.Failed("%s is unavailable; see %s for what has moved",
			r.Executor, api.Advise("virtlvm guest show %s", plan.Stages[0].Guest))
	case plan.WithVolumes != nil:
		return k.withVolumes().Judge(ctx, r.Attempt, *plan.WithVolumes)
	case plan.Migration != nil:
		return k.migration().Judge(ctx, r.Attempt, *plan.Migration)
	}
	return k.judge(ctx, r.Command, plan.movePlan)
}

// judgeRequest judges a command whose executor never replied. The only evidence is a guest that is running on the
// destination of a migration.
func (k guestMove) judgeRequest(ctx context.Context, cmd command.Command, args api.GuestMoveArgs) error {
	if args.ToHost != "" && !movesDisks(args) {
		assumed := migrate.MigrationPlan{From: cmd.Executor, MigrateArgs: api.MigrateArgs{Guest: args.Guest, To: args.ToHost}}
		judged := k.migration().JudgeLive(ctx, assumed)
		hostsAreUnknown := api.KindOf(judged) == api.KindUnknown
		if hostsAreUnknown || kind.OutcomeOf(judged) == command.Done {
			return judged
		}
	}
	return kind.NeverAcknowledged(cmd, "guest "+args.Guest)
}

// resultOfForm returns the typed result of a success. A staged move sets its own.
func (p guestMovePlan) resultOfForm() api.MoveResult {
	switch {
	case p.WithVolumes != nil:
		return p.WithVolumes.ResultWith(p.WithVolumes.Result())
	case p.Migration != nil:
		return p.Migration.Result()
	}
	return p.result()
}
