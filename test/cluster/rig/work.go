package rig

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/all"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/test/cluster"
	"virtlvm/test/san"
)

// Work is one command on its way, as the framework takes it: the state is written before a
// method is called, so that after a crash the next one is called.
type Work struct {
	Rig     *Rig
	Host    *cluster.Host
	Kind    string
	Command command.Command
	Begun   bool
	// mu guards c in once and cancel, because a job may cancel its own command.
	mu sync.Mutex
	// Result is the typed result, which once takes out of the verdict.
	Result json.RawMessage
	// warnings are appended to the reason of the verdict, as in the journal.
	warnings []api.Warning
	// Tick is called each time that nothing is decided yet.
	Tick func(command.Status)
	// Restart is what happens to the host when its daemon has died; nil: it is started.
	Restart func()
}

// Ask plans a command on a host.
func (r *Rig) Ask(h *cluster.Host, kind string, args any) (*Work, error) {
	r.T.Helper()
	doc, err := json.Marshal(args)
	require.NoError(r.T, err)
	var warnings []api.Warning
	p, stored, err := command.Prepare(command.WithRoot(api.CollectWarnings(ctx, &warnings), needsRoot(kind)), r.Kind(h, kind), doc)
	if err != nil {
		return nil, err
	}
	r.Asked++
	return &Work{Rig: r, Host: h, Kind: kind, warnings: warnings, Command: command.Command{
		Key: fmt.Sprint(h.Name, "-", 6+r.Asked), ID: 7, Kind: kind, Args: doc, Plan: stored, Targets: p.Targets, Origin: h.Name, Executor: h.Name,
		State: model.StateBackend,
	}}, nil
}

// MustAsk is Ask, and requires that the command is accepted.
func (r *Rig) MustAsk(h *cluster.Host, kind string, args any) *Work {
	r.T.Helper()
	w, err := r.Ask(h, kind, args)
	require.NoError(r.T, err)
	return w
}

// End takes the command to its end.
func (w *Work) End() command.Verdict {
	w.Rig.T.Helper()
	deadline := time.Now().Add(cluster.Patience)
	for {
		v, s := w.Once()
		if v.Outcome == command.Done || v.Outcome == command.NotDone {
			w.Rig.Kill.Arm(0, "", false) // what is looked at afterwards is not the command's
			if w.Rig.Kill.IsDead() {
				w.Die()
				continue
			}
			return v
		}
		require.True(w.Rig.T, time.Now().Before(deadline), "no end: %+v, %+v", s, v)
		if w.Tick != nil {
			w.Tick(s)
		}
		time.Sleep(time.Millisecond)
	}
}

// Tries calls what the framework would for so many times.
func (w *Work) Tries(n int) (v command.Verdict) {
	for range n {
		var s command.Status
		if v, s = w.Once(); w.Tick != nil {
			w.Tick(s)
		}
	}
	return v
}

// Once calls what the framework would call next. An error of a method is a verdict that
// nothing is decided yet.
func (w *Work) Once() (v command.Verdict, s command.Status) {
	defer func() {
		if p := recover(); p != nil {
			if p != any(errKilled) {
				panic(p)
			}
			v = command.Verdict{Outcome: command.NotYet, Reason: "killed"}
			w.Die()
		}
	}()
	k := w.Rig.Kind(w.Host, w.Kind)
	ctx := command.WithPlanner(api.CollectWarnings(command.AsDaemon(ctx), &w.warnings), w)
	var began error
	if !w.Begun {
		w.Begun = true
		began = k.Start(ctx, w.current())
	}
	s, err := k.Status(ctx, w.current())
	if err == nil && (s.State == command.Ended || s.State == command.Gone) {
		s.StartErr = began
		v, err = k.Finish(ctx, w.current(), s)
		w.Result, v.Answer, v.Reason = v.Answer, nil, api.JoinWarnings(v.Reason, w.warnings)
		v.Lines = nil // tests compare the text
		v.Remedies = nil
	}
	if tender, ok := k.(command.WhileRunner); ok && err == nil && s.State == command.Running {
		err = tender.WhileRunning(ctx, w.current(), s)
	}
	if err != nil {
		v = command.Verdict{Outcome: command.NotYet, Reason: err.Error()}
	}
	return v, s
}

// Replan implements command.Planner.
func (w *Work) Replan(ctx context.Context) (json.RawMessage, error) {
	_, record, err := command.Prepare(command.WithRoot(ctx, needsRoot(w.Kind)), w.Rig.Kind(w.Host, w.Kind), w.current().Args)
	return record, err
}

// Store implements command.Planner.
func (w *Work) Store(_ context.Context, record json.RawMessage) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.Command.Plan = record
	return nil
}

func (w *Work) current() command.Command {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.Command
}

// Die stops the daemon of the command's host, and restarts it.
func (w *Work) Die() {
	w.Host.StopDaemon()
	w.Rig.Kill.Revive()
	if w.Restart != nil {
		w.Restart()
		return
	}
	w.Host.StartDaemon()
}

// Cancel asks it to end.
func (w *Work) Cancel(why string) {
	w.Rig.T.Helper()
	w.mu.Lock()
	w.Command.Cancelled = why
	w.mu.Unlock()
	defer func() {
		if p := recover(); p != nil && p != any(errKilled) {
			panic(p)
		} else if p != nil {
			w.Die()
		}
	}()
	_ = w.Rig.Kind(w.Host, w.Kind).Cancel(ctx, w.current())
}

// Released requires that no command holds anything on a host.
func (r *Rig) Released(h *cluster.Host) {
	r.T.Helper()
	require.Empty(r.T, h.Engine().Holding(), "commands with holds on %s", h.Name)
}

func needsRoot(kind string) bool {
	return slices.ContainsFunc(all.Types(deps.Deps{}), func(t deps.Type) bool { return t.Name == kind && !t.Access.Members })
}

// Rejects requires that the plan of a command on kvm-a fails with a message.
func (r *Rig) Rejects(kind string, args any, message string) {
	r.T.Helper()
	_, err := r.Ask(r.A, kind, args)
	require.ErrorContains(r.T, err, message)
}

// EndsAs takes the command to its end, requires an outcome, and returns the reason.
func (w *Work) EndsAs(want command.Outcome) string {
	w.Rig.T.Helper()
	v := w.End()
	require.Equal(w.Rig.T, want, v.Outcome, v.Reason)
	return v.Reason
}

// SucceedsOn runs a command on a host, and requires its success.
func (r *Rig) SucceedsOn(h *cluster.Host, kind string, args any) {
	r.T.Helper()
	v := r.MustAsk(h, kind, args).End()
	require.Equal(r.T, command.Done, v.Outcome, v.Reason)
}

// EndWhile lets a program of host a hang while something happens.
func (w *Work) EndWhile(f san.Fault, meanwhile func()) command.Verdict {
	w.Rig.T.Helper()
	f.Kind, f.Host, f.Times = san.FaultHang, "kvm-a", 1
	id := cluster.AddFault(w.Rig.T, w.Rig.Cluster, f)
	ended := make(chan command.Verdict)
	go func() { ended <- w.End() }()
	require.Eventually(w.Rig.T, func() bool {
		all, err := w.Rig.Cluster.SAN.Faults()
		return err == nil && len(all) == 1 && all[0].Hit == 1
	}, 20*time.Second, time.Millisecond)
	meanwhile()
	require.NoError(w.Rig.T, w.Rig.Cluster.SAN.ClearFaults(id))
	return <-ended
}

// ResultOf runs a command on host a and decodes its typed result.
func ResultOf[T any](r *Rig, name string, args any) (result T) {
	r.T.Helper()
	w := r.MustAsk(r.A, name, args)
	v := w.End()
	require.Equal(r.T, command.Done, v.Outcome, v.Reason)
	require.NoError(r.T, kind.DecodeArgs(w.Result, &result))
	return result
}

// SubmitAsCLI runs a command as the CLI does on a host without --host.
func (r *Rig) SubmitAsCLI(h *cluster.Host, kind string, args any) (command.Verdict, error) {
	r.T.Helper()
	host, err := r.Place(h, kind, args)
	if err != nil {
		return command.Verdict{}, err
	}
	if host != "" {
		h = r.Cluster.Hosts[host]
	}
	w, err := r.Ask(h, kind, args)
	if err != nil {
		return command.Verdict{}, err
	}
	return w.End(), nil
}

// Submitted is SubmitAsCLI. It requires success, and returns the reason.
func (r *Rig) Submitted(h *cluster.Host, kind string, args any) string {
	r.T.Helper()
	v, err := r.SubmitAsCLI(h, kind, args)
	require.NoError(r.T, err)
	require.Equal(r.T, command.Done, v.Outcome, v.Reason)
	return v.Reason
}

// Completes runs a command on kvm-a and lets its block copy catch up. It requires success, and returns the reason.
func (r *Rig) Completes(kind string, args any) string {
	r.T.Helper()
	w := r.MustAsk(r.A, kind, args)
	w.Tick = func(command.Status) { _ = r.A.Virt.CatchUp(ctx, "vm1", "vda") } // if there is a block copy
	v := w.End()
	require.Equal(r.T, command.Done, v.Outcome, v.Reason)
	return v.Reason
}
