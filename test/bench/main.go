// Command bench measures what virtlvm costs: the real hook, virtlvmd and virtlvm on the
// fake SAN without delays, side by side in one run with a plain bash hook that does the
// same to the same volumes. It prints lines
//
//	NAME VALUE UNIT [TARGET ok|MISSED]
//
// and fails only if it cannot measure, because timings on a busy machine are unreliable. Run it with
// `make bench` or `go run ./test/bench [-short] [-only PART]`. Only ratios, counts and sizes have targets.
//
// Terms for hook calls:
//
//   - tools: the time of the call's LVM commands, replayed one by one from the journal directly afterwards.
//   - overhead: the time of the call minus tools.
//   - beyond: the time of the call minus the one lvchange that any hook needs. It includes virtlvm's
//     queries and the bash hook's additional lvchange calls.
//   - life: all calls for one start and stop of a guest.
//
// Terms for migrations:
//
//   - overhead: all hook calls plus the time until the destination has exclusive locks, minus the four
//     required lvchange calls.
//   - own: overhead minus the time during which only queries ran, on either host.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// plan sets the size of each measurement. On a slow machine, a part stops at its time limit with fewer
// rounds.
type plan struct {
	part      time.Duration // for the hooks of one guest; others have shares of it
	startups  int
	unmanaged int // rounds
	sizes     []int
	managed   int // rounds for each size
	appends   int
	rows      int // of the large journal
	compare   int // rounds with an empty and a large journal

	migrations int // for each size
	mib        int // of the volume that is copied

	storm, running, transient int // guests
	hosts, registered         int // of the large cluster

	only string // the one part to run; empty: all
}

// limit bounds a run that hangs.
const limit = 20 * time.Minute

var (
	whole = plan{
		part: 16 * time.Second, startups: 10, unmanaged: 200, sizes: []int{1, 8, 32}, managed: 40,
		appends: 500, rows: 1_000_000, compare: 60, migrations: 20, mib: 512,
		storm: 100, running: 500, transient: 10_000, hosts: 16, registered: 1000,
	}
	quick = plan{
		part: time.Second, startups: 3, unmanaged: 25, sizes: []int{1, 8, 32}, managed: 5,
		appends: 60, rows: 50_000, compare: 8, migrations: 3, mib: 64,
		storm: 10, running: 50, transient: 500, hosts: 3, registered: 60,
	}
)

// enough reports when n rounds or a share of the time limit have passed, after at least two rounds.
func (p plan) enough(n int, share float64) func(done int) bool {
	end := time.Now().Add(time.Duration(float64(p.part) * share))
	return func(done int) bool { return done >= n || done >= 2 && time.Now().After(end) }
}

func main() {
	// The daemons die with the thread that has started them.
	runtime.LockOSThread()
	os.Exit(run(os.Args[1:], os.Stdout, os.Stderr))
}

func run(args []string, stdout, stderr io.Writer) int {
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.SetOutput(stderr)
	short := flags.Bool("short", false, "use fewer rounds and guests")
	only := flags.String("only", "", "run one `part`: "+strings.Join(partNames, ", "))
	keep := flags.Bool("keep", false, "keep the folders with the daemons' logs")
	if err := flags.Parse(args); err != nil || flags.NArg() > 0 {
		return 2
	}
	p := whole
	if *short {
		p = quick
	}
	if p.only = *only; p.only != "" && !slices.Contains(partNames, p.only) {
		fmt.Fprintf(stderr, "bench: unknown part %q; use one of %s\n", p.only, strings.Join(partNames, ", "))
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	err := measure(ctx, p, *keep, stdout)
	if err != nil && ctx.Err() != nil {
		err = errors.New("stopped")
	}
	if err != nil {
		fmt.Fprintln(stderr, "bench:", err)
		return 1
	}
	return 0
}

// measure runs all measurements in temporary directories.
func measure(ctx context.Context, p plan, keep bool, out io.Writer) (err error) {
	began := time.Now()
	st, err := newStage(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, st.strike(keep)) }()
	built := time.Now()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	b := &bench{stage: st, plan: p, report: report{out: out}}
	b.note("%s", st.machine())
	for _, part := range b.steps() {
		if err := part(ctx); err != nil {
			return err
		}
	}
	b.note("built in %.0f s, measured in %.0f s", built.Sub(began).Seconds(), time.Since(built).Seconds())
	return b.err
}

// partNames lists the parts that can run alone, in the order of a whole run.
var partNames = []string{"overhead", "transient", "storm", "guests", "files", "cluster"}

// steps returns the measurements of the selected parts.
func (b *bench) steps() (steps []func(context.Context) error) {
	parts := map[string][]func(context.Context) error{
		"overhead": {
			b.sizesOfPrograms, b.startup, b.syncs, b.unmanagedGuests, b.managedGuests, b.lives, b.migrations, b.createVolumes,
			b.appends, b.commandAppends, b.largeJournal, b.openCommands, b.lockQueries, b.moveTiers, b.volumeCosts,
		},
		"transient": {b.transientGuests},
		"storm":     {b.storm},
		"guests":    {b.runningGuests},
		"files":     {b.fileCosts},
		"cluster":   {b.clusters},
	}
	for _, name := range partNames {
		if b.plan.only == "" || b.plan.only == name {
			steps = append(steps, parts[name]...)
		}
	}
	return steps
}

// bench is one run.
type bench struct {
	*stage
	plan plan
	report
	ran int // programs of LVM that the last guest measured by rounds was started with
}

// target is an upper limit, or zero for none.
type target float64

// report prints values.
type report struct {
	out io.Writer
	err error // of the first line that could not be printed
}

func (r *report) print(format string, a ...any) {
	if _, err := fmt.Fprintf(r.out, format, a...); err != nil && r.err == nil {
		r.err = fmt.Errorf("cannot print the results: %w", err)
	}
}

// note prints a line that is no value.
func (r *report) note(format string, a ...any) { r.print("# "+format+"\n", a...) }

const valueFormat = "%-42s %9.2f %-5s"

// value prints one value, and with a target whether it was met.
func (r *report) value(name string, value float64, unit string, most target) {
	if most == 0 {
		r.print(valueFormat+"\n", name, value, unit)
		return
	}
	r.atMost(name, value, unit, float64(most))
}

// atMost prints a value and whether it meets its target, which may be zero.
func (r *report) atMost(name string, value float64, unit string, most float64) {
	verdict := "MISSED"
	if value <= most {
		verdict = "ok"
	}
	r.print(valueFormat+"   <= %.4g %s\n", name, value, unit, most, verdict)
}

// times prints the median of durations, and names it; p95 and p99 as asked.
func (r *report) times(name string, all samples, percents ...int) {
	r.value(name+"_ms", all.percentile(50), "ms", 0)
	for _, p := range percents {
		r.value(fmt.Sprintf("%s_p%d_ms", name, p), all.percentile(p), "ms", 0)
	}
}
