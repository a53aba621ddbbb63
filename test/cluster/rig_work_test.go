package cluster

import (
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
	"virtlvm/internal/command/shared/deps"
	"virtlvm/test/san"
)

// work is one command on its way, as the framework takes it: the state is written before a
// method is called, so that after a crash the next one is called.
type work struct {
	r     *rig
	h     *Host
	kind  string
	c     command.Command
	begun bool
	// mu guards c in once and cancel, because a job may cancel its own command.
	mu sync.Mutex
	// result is the typed result, which once takes out of the verdict.
	result json.RawMessage
	// warnings are appended to the reason of the verdict, as in the journal.
	warnings []api.Warning
	// tick is called each time that nothing is decided yet.
	tick func(command.Status)
	// restart is what happens to the host when its daemon has died; nil: it is started.
	restart func()
}

// ask plans a command on a host.
func (r *rig) ask(h *Host, kind string, args any) (*work, error) {
	r.t.Helper()
	doc, err := json.Marshal(args)
	require.NoError(r.t, err)
	var warnings []api.Warning
	p, stored, err := command.Prepare(command.WithRoot(api.CollectWarnings(ctx, &warnings), needsRoot(kind)), r.kind(h, kind), doc)
	if err != nil {
		return nil, err
	}
	r.asked++
	return &work{r: r, h: h, kind: kind, warnings: warnings, c: command.Command{
		Key: fmt.Sprint(h.Name, "-", 6+r.asked), ID: 7, Kind: kind, Args: doc, Plan: stored, Targets: p.Targets, Origin: h.Name, Executor: h.Name,
		State: model.StateBackend,
	}}, nil
}

func (r *rig) mustAsk(h *Host, kind string, args any) *work {
	r.t.Helper()
	w, err := r.ask(h, kind, args)
	require.NoError(r.t, err)
	return w
}

// end takes the command to its end.
func (w *work) end() command.Verdict {
	w.r.t.Helper()
	deadline := time.Now().Add(patience)
	for {
		v, s := w.once()
		if v.Outcome == command.Done || v.Outcome == command.NotDone {
			w.r.kill.arm(0, "", false) // what is looked at afterwards is not the command's
			if w.r.kill.isDead() {
				w.die()
				continue
			}
			return v
		}
		require.True(w.r.t, time.Now().Before(deadline), "no end: %+v, %+v", s, v)
		if w.tick != nil {
			w.tick(s)
		}
		time.Sleep(time.Millisecond)
	}
}

// tries calls what the framework would for so many times.
func (w *work) tries(n int) (v command.Verdict) {
	for range n {
		var s command.Status
		if v, s = w.once(); w.tick != nil {
			w.tick(s)
		}
	}
	return v
}

// once calls what the framework would call next. An error of a method is a verdict that
// nothing is decided yet.
func (w *work) once() (v command.Verdict, s command.Status) {
	defer func() {
		if p := recover(); p != nil {
			if p != any(errKilled) {
				panic(p)
			}
			v = command.Verdict{Outcome: command.NotYet, Reason: "killed"}
			w.die()
		}
	}()
	k := w.r.kind(w.h, w.kind)
	ctx := api.CollectWarnings(ctx, &w.warnings)
	var began error
	if !w.begun {
		w.begun = true
		began = k.Start(ctx, w.command())
	}
	s, err := k.Status(ctx, w.command())
	if err == nil && (s.Where == command.Ended || s.Where == command.Gone) {
		s.Began = began
		v, err = k.Finish(ctx, w.command(), s)
		w.result, v.Answer, v.Reason = v.Answer, nil, api.JoinWarnings(v.Reason, w.warnings)
	}
	if tender, ok := k.(command.Tender); ok && err == nil && s.Where == command.Running {
		err = tender.Tend(ctx, w.command(), s)
	}
	if err != nil {
		v = command.Verdict{Outcome: command.NotYet, Reason: err.Error()}
	}
	return v, s
}

func (w *work) command() command.Command {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.c
}

func (w *work) die() {
	w.h.StopDaemon()
	w.r.kill.revive()
	if w.restart != nil {
		w.restart()
		return
	}
	w.h.StartDaemon()
}

// cancel asks it to end.
func (w *work) cancel(why string) {
	w.r.t.Helper()
	w.mu.Lock()
	w.c.Cancelled = why
	w.mu.Unlock()
	defer func() {
		if p := recover(); p != nil && p != any(errKilled) {
			panic(p)
		} else if p != nil {
			w.die()
		}
	}()
	_ = w.r.kind(w.h, w.kind).Cancel(ctx, w.command())
}

// released: no command holds anything on a host.
func (r *rig) released(h *Host) {
	r.t.Helper()
	require.Empty(r.t, h.Engine().Holding(), "commands with holds on %s", h.Name)
}

func needsRoot(kind string) bool {
	return slices.ContainsFunc(all.Types(deps.Deps{}), func(t deps.Type) bool { return t.Name == kind && !t.Access.Members })
}

func (r *rig) rejects(kind string, args any, message string) {
	r.t.Helper()
	_, err := r.ask(r.a, kind, args)
	require.ErrorContains(r.t, err, message)
}

func (w *work) endsAs(want command.Outcome) string {
	w.r.t.Helper()
	v := w.end()
	require.Equal(w.r.t, want, v.Outcome, v.Reason)
	return v.Reason
}

func (r *rig) succeedsOn(h *Host, kind string, args any) {
	r.t.Helper()
	v := r.mustAsk(h, kind, args).end()
	require.Equal(r.t, command.Done, v.Outcome, v.Reason)
}

const notYet, notDone, done = command.NotYet, command.NotDone, command.Done

// endWhile lets a program of host a hang while something happens.
func (w *work) endWhile(f san.Fault, meanwhile func()) command.Verdict {
	w.r.t.Helper()
	f.Kind, f.Host, f.Times = san.FaultHang, "kvm-a", 1
	id := fault(w.r.t, w.r.c, f)
	ended := make(chan command.Verdict)
	go func() { ended <- w.end() }()
	require.Eventually(w.r.t, func() bool {
		all, err := w.r.c.SAN.Faults()
		return err == nil && len(all) == 1 && all[0].Hit == 1
	}, 20*time.Second, time.Millisecond)
	meanwhile()
	require.NoError(w.r.t, w.r.c.SAN.ClearFaults(id))
	return <-ended
}

// resultOf runs a command on host a and decodes its typed result.
func resultOf[T any](r *rig, kind string, args any) (result T) {
	r.t.Helper()
	w := r.mustAsk(r.a, kind, args)
	v := w.end()
	require.Equal(r.t, command.Done, v.Outcome, v.Reason)
	require.NoError(r.t, deps.DecodeArgs(w.result, &result))
	return result
}

// submit runs a command as the CLI does on a host without --host.
func (r *rig) submit(h *Host, kind string, args any) (command.Verdict, error) {
	r.t.Helper()
	host, err := r.place(h, kind, args)
	if err != nil {
		return command.Verdict{}, err
	}
	if host != "" {
		h = r.c.Hosts[host]
	}
	w, err := r.ask(h, kind, args)
	if err != nil {
		return command.Verdict{}, err
	}
	return w.end(), nil
}

func (r *rig) submitted(h *Host, kind string, args any) string {
	r.t.Helper()
	v, err := r.submit(h, kind, args)
	require.NoError(r.t, err)
	require.Equal(r.t, command.Done, v.Outcome, v.Reason)
	return v.Reason
}

func (r *rig) completes(kind string, args any) string {
	r.t.Helper()
	w := r.mustAsk(r.a, kind, args)
	w.tick = func(command.Status) { _ = r.a.Virt.CatchUp(ctx, "vm1", "vda") } // if there is a block copy
	v := w.end()
	require.Equal(r.t, command.Done, v.Outcome, v.Reason)
	return v.Reason
}
