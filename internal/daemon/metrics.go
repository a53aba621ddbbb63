package daemon

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"virtlvm/internal/api"
	"virtlvm/internal/base/atomicfile"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/task"
	"virtlvm/internal/daemon/server"
	"virtlvm/internal/san/lvm"
)

// textfilePause is how often the file for node_exporter is written.
const textfilePause = 15 * time.Second

// counters are the daemon's cumulative metrics; see docs/reference/metrics.md.
type counters struct {
	registry               *prometheus.Registry
	hooks, programs, peers *prometheus.HistogramVec
	failures, peerErrs     *prometheus.CounterVec
	runningHooks           atomic.Int32
}

func newCounters() *counters {
	r := prometheus.NewRegistry()
	histogram := func(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
		return promauto.With(r).NewHistogramVec(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets}, labels)
	}
	local, remote := []float64{.005, .025, .1, .5, 1, 2.5, 5, 10, 30, 60}, []float64{.005, .025, .1, .5, 1, 5, 15}
	return &counters{
		registry: r,
		hooks:    histogram("virtlvm_hook_duration_seconds", "Duration of hook calls by operation and verdict.", local, "op", "verdict"),
		programs: histogram("virtlvm_program_duration_seconds", "Run time of external programs: LVM, lvmlockctl, sanlock, "+
			"dmsetup, qemu-img.", local, "program"),
		peers:    histogram("virtlvm_peer_call_duration_seconds", "Duration of requests to other hosts.", remote, "host"),
		failures: newCounter(r, "virtlvm_program_failures_total", "Failed runs of external programs by error class.", "program", "class"),
		peerErrs: newCounter(r, "virtlvm_peer_errors_total", "Failed requests to other hosts by error kind.", "host", "kind"),
	}
}

func newCounter(r prometheus.Registerer, name, help string, labels ...string) *prometheus.CounterVec {
	return promauto.With(r).NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
}

// meteredRunner counts programs.
type meteredRunner struct {
	run.Runner
	c *counters
}

func (r meteredRunner) Run(ctx context.Context, cmd run.Cmd) (run.Result, error) {
	began := time.Now()
	res, err := r.Runner.Run(ctx, cmd)
	program := validLabel(programLabel(cmd))
	r.c.programs.WithLabelValues(program).Observe(time.Since(began).Seconds())
	if failed := lvm.Classify(cmd, res, err); failed != nil {
		r.c.failures.WithLabelValues(program, classOf(failed)).Inc()
	}
	return res, err
}

// programLabel returns the program name, with the first argument for multi-purpose programs.
func programLabel(cmd run.Cmd) string {
	switch cmd.Name {
	case "lvchange", "vgchange", "dmsetup", "sanlock", "lvmlockctl":
		if len(cmd.Args) > 0 {
			return cmd.Name + " " + cmd.Args[0]
		}
	}
	return cmd.Name
}

func classOf(err error) string {
	var typed interface{ Kind() api.Kind }
	if errors.As(err, &typed) {
		return string(typed.Kind())
	}
	return string(api.KindOf(err))
}

// meteredEngine counts hook calls.
type meteredEngine struct {
	server.Engine
	c *counters
}

func (e meteredEngine) Hook(ctx context.Context, call api.HookCall) api.HookVerdict {
	e.c.runningHooks.Add(1)
	defer e.c.runningHooks.Add(-1)
	began := time.Now()
	v := e.Engine.Hook(ctx, call)
	verdict := "allowed"
	switch {
	case call.Bypassed:
		verdict = "bypassed"
	case !api.Verdicting(call.Op):
		verdict = "noted"
	case ctx.Err() != nil:
		verdict = "gone" // the hook disconnected first
	case !v.Allow:
		verdict = "refused"
	}
	e.c.hooks.WithLabelValues(opLabel(call.Op), verdict).Observe(time.Since(began).Seconds())
	return v
}

// opLabel groups unknown operations to limit label cardinality.
func opLabel(op string) string {
	switch op {
	case "prepare", "start", "started", "stopped", "release", "migrate", "restore", "reconnect", "attach":
		return op
	}
	return "other"
}

// called counts a request to another host.
func (c *counters) called(host string, took time.Duration, err error) {
	host = validLabel(host)
	c.peers.WithLabelValues(host).Observe(took.Seconds())
	if err != nil {
		c.peerErrs.WithLabelValues(host, classOf(err)).Inc()
	}
}

// updateTextfile returns the pass that updates the node_exporter text file, if one is configured.
func (d *Daemon) updateTextfile() task.Pass {
	said := ""
	return func(ctx context.Context) time.Duration {
		problem := ""
		if path := d.Config().Metrics.Textfile; path != "" {
			if err := d.writeTextfile(ctx, path); err != nil && ctx.Err() == nil {
				problem = err.Error()
			}
		}
		if problem != said && problem != "" {
			d.Log.Warn("cannot write metrics.textfile", "err", problem)
		}
		said = problem
		return task.UntilTick(ctx, textfilePause)
	}
}

// writeTextfile replaces the file atomically. node_exporter ignores the temporary file because it does
// not end with .prom.
func (d *Daemon) writeTextfile(ctx context.Context, path string) error {
	var b bytes.Buffer
	if err := d.writeMetrics(ctx, &b); err != nil {
		return err
	}
	return atomicfile.Write(path, b.Bytes(), 0o644) // node_exporter runs as another user
}
