package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/journal"
	"virtlvm/internal/libvirt/running"
)

// Point is the moment just before or after a daemon accesses something outside its process.
type Point struct {
	// Kind is "journal", "change" (a program with side effects), "look" (a query or a direct read), "call" (a peer call), or
	// "answer" (to a hook or a peer).
	Kind  string
	What  string
	After bool
}

func (p Point) String() string {
	if p.After {
		return p.Kind + " " + p.What + ", done"
	}
	return p.Kind + " " + p.What
}

// at reports a point to the test, and ends the goroutine if the daemon is dead afterwards.
func (d *Daemon) at(ctx context.Context, p Point) {
	d.alive()
	if at := d.c.At.Get(); at != nil {
		at(ctx, d, p)
		d.alive()
	}
}

// Around reports the points before and after an access.
func Around[A any](ctx context.Context, d *Daemon, kind, what string, do func() A) A {
	d.at(ctx, Point{Kind: kind, What: what})
	a := do()
	d.at(ctx, Point{Kind: kind, What: what, After: true})
	return a
}

// pointJournal is the Journal of one daemon process. Each method that writes is one transaction.
type pointJournal struct {
	env.Journal
	d *Daemon
}

func (j pointJournal) write(ctx context.Context, what string, do func() error) error {
	if j.d.Host.DiskFull.Load() {
		return api.NewError(api.KindDatabase, "the disk is full")
	}
	return Around(ctx, j.d, "journal", what, do)
}

func (j pointJournal) Begin(ctx context.Context, in journal.Intent, holds journal.HoldChange) (id int64, err error) {
	err = j.write(ctx, "begin "+strings.Join(in.Argv, " "), func() error {
		id, err = j.Journal.Begin(ctx, in, holds)
		return err
	})
	return id, err
}

func (j pointJournal) Running(ctx context.Context, id int64, pid int, start uint64) error {
	return j.write(ctx, "running", func() error { return j.Journal.Running(ctx, id, pid, start) })
}

func (j pointJournal) Finish(ctx context.Context, id int64, r journal.Result, holds journal.HoldChange, queries ...journal.Query) error {
	return j.write(ctx, "finish", func() error { return j.Journal.Finish(ctx, id, r, holds, queries...) })
}

func (j pointJournal) AddQueries(ctx context.Context, queries []journal.Query) error {
	return j.write(ctx, "queries", func() error { return j.Journal.AddQueries(ctx, queries) })
}

func (j pointJournal) ChangeHolds(ctx context.Context, change journal.HoldChange) error {
	return j.write(ctx, "holds", func() error { return j.Journal.ChangeHolds(ctx, change) })
}

func (j pointJournal) PutFenced(ctx context.Context, f model.Fenced) error {
	return j.write(ctx, "fenced "+f.Host, func() error { return j.Journal.PutFenced(ctx, f) })
}

func (j pointJournal) DropFenced(ctx context.Context, host string) error {
	return j.write(ctx, "not fenced "+host, func() error { return j.Journal.DropFenced(ctx, host) })
}

func (j pointJournal) Fenced(ctx context.Context) ([]model.Fenced, error) {
	j.d.alive()
	return j.Journal.Fenced(ctx)
}

// ReplaceHolds is not a point, because the engine holds its mutex during the call.
func (j pointJournal) ReplaceHolds(ctx context.Context, all []model.Hold) error {
	j.d.alive()
	return j.Journal.ReplaceHolds(ctx, all)
}

func (j pointJournal) AddHookCall(ctx context.Context, call api.HookCall) (id int64, err error) {
	err = j.write(ctx, "hook "+call.Op, func() error {
		id, err = j.Journal.AddHookCall(ctx, call)
		return err
	})
	return id, err
}

func (j pointJournal) FinishHookCall(
	ctx context.Context, id int64, v journal.HookVerdict, queries []journal.Query, holds journal.HoldChange,
) error {
	return j.write(ctx, "verdict "+v.Verdict, func() error { return j.Journal.FinishHookCall(ctx, id, v, queries, holds) })
}

func (j pointJournal) InterruptHookCalls(ctx context.Context) error {
	return j.write(ctx, "interrupt hooks", func() error { return j.Journal.InterruptHookCalls(ctx) })
}

func (j pointJournal) OpenCommands(ctx context.Context) ([]journal.OpenCommand, error) {
	j.d.alive()
	return j.Journal.OpenCommands(ctx)
}

func (j pointJournal) Holds(ctx context.Context) ([]model.Hold, error) {
	j.d.alive()
	return j.Journal.Holds(ctx)
}

// Health is not a point, because its write changes nothing.
func (j pointJournal) Health(ctx context.Context) error {
	j.d.alive()
	return j.Journal.Health(ctx)
}

// runner runs the programs of one daemon process. They outlive it.
type runner struct {
	d    *Daemon
	kind string
}

func (r runner) Run(ctx context.Context, cmd run.Cmd) (res run.Result, err error) {
	if cmd.Name == "journalctl" {
		r.d.alive()
		lines, err := r.d.Host.Virt.Journal()
		return run.Result{Stdout: []byte(lines)}, err
	}
	if err := r.fault(ctx, cmd); err != nil {
		return run.Result{ExitCode: 5, Stderr: []byte(err.Error())}, &run.ExitError{Argv: cmd.Argv(), ExitCode: 5, Stderr: err.Error()}
	}
	what := strings.Join(cmd.Argv(), " ")
	err = Around(ctx, r.d, r.kind, what, func() error {
		work, back := r.d.c.child(ctx, what)
		res, err = r.d.Host.Programs.noting(r.d.Host.LVM.Runner()).Run(work, cmd)
		if _, ok := errors.AsType[*run.TimeoutError](err); !ok {
			back()
		}
		return err
	})
	return res, err
}

func (r runner) fault(ctx context.Context, cmd run.Cmd) error {
	if r.kind == "look" {
		return r.d.faultOfQuery(ctx, cmd)
	}
	return r.d.c.FaultOf(ctx, cmd.Name)
}

// observer reads the running guests for one daemon process.
type observer struct {
	*running.Observer
	d *Daemon
}

func (o observer) Observe() (running.Snapshot, error) {
	o.d.alive()
	return o.Observer.Observe()
}

func (o observer) ObserveGuest(name, uuid string) (running.Snapshot, error) {
	o.d.alive()
	return o.Observer.ObserveGuest(name, uuid)
}

func equal(a, b []string) bool { return slices.Equal(a, b) }
