package growth

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/pprof"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/cluster/suite"
)

var (
	measures = flag.Bool("growth", false, "run the benchmark")
	sizes    = flag.String("growth.guests", "", "numbers of guests to compare, such as 30,150, instead of those of each part")
	skipped  = flag.String("growth.skip", "^$", "regular expression for the rows to omit; later rows may need their commands")
	profiles = flag.String("growth.profiles", "", "directory for a processor profile of each row")
)

// TestGrowth is the benchmark of `make bench-growth`. It is a test because the simulated clock needs one, and it asserts only that
// the commands succeed.
//
// It measures the processor time of this process: the CLI, both daemons with their background tasks, and the simulated LVM and libvirt,
// whose calls take longer in a larger cluster as the real ones do. qemu-img is a child process, and does not count.
func TestGrowth(t *testing.T) {
	suite.Ordinary(t, suite.Alone)
	if !*measures {
		t.Skip("make bench-growth runs it")
	}
	t.Run("guests", func(t *testing.T) { compare(t, "30,300", lifeOfGuests) })
	t.Run("unregistered", func(t *testing.T) { compare(t, "30,300", unregisteredGuests) })
	t.Run("backups", func(t *testing.T) { compare(t, "30,1000", weekOfBackups) })
}

// lifeOfGuests takes linked clones from their creation to their deletion.
func lifeOfGuests(m meter) {
	m.change("guest create GUESTS", m.creation())
	m.queries("list", "volume list", "lock list", "snapshot list", "vg space --by guest", "status", "ha status", "backup status",
		"guest show g0001", "guest delete g0001 --plan",
		"guest delete --tag all --plan", "guest start --all --plan", "guest set --all --disk-limit 100M --plan",
		"snapshot create --all one --plan", "backup create --all --plan --to-dir DIR")
	// Starts that wait for their turn in the CLI would stop the simulated clock.
	m.changes("guest set --all --hosts kvm-a,kvm-b --cpu-weight 200", "ha enable --all", "access grant daemon --tag all --role operator",
		"guest start --all --parallel 1")
	m.idle()
	m.queries("top --once", "guest stop --all --plan", "guest migrate --all kvm-b --plan",
		"host drain kvm-a --plan", "cluster balance --plan")
	m.changes("guest pause --all", "guest resume --all", "host drain kvm-a", "host restore kvm-a",
		"guest stop --all --force", "snapshot create --all one", "snapshot delete --all one", "guest delete --tag all")
}

// unregisteredGuests backs up guests that only kvm-a knows, and removes what their moves have left.
func unregisteredGuests(m meter) {
	m.define()
	m.addLeftovers()
	m.queries("guest delete g* --plan", "volume prune --plan")
	m.changes("volume prune", "backup create --all --to-dir DIR")
	m.queries("cluster restore --from DIR --plan")
	m.sim.RunPolicies()
	m.changes("backup policy set all --all --schedule never --keep-last 1 --dir DIR", "backup policy run all", "guest register --all")
}

// weekOfBackups uses a directory with seven backups of each guest.
func weekOfBackups(m meter) {
	m.define()
	for range 7 {
		m.ok("backup create g0001 --to-dir " + m.sim.Dir)
	}
	m.replicateBackups()
	fmt.Printf("%d guests: a manifest has %d bytes\n", len(m.guests), m.manifestSize())
	m.queries("backup list g0001", "backup list g0001 --dir DIR", "backup prune g0001 --keep-last 1 --plan", "backup restore g0001 --plan")
	m.changes("backup create g0001", "backup list")
}

// cost is that of one command.
type cost struct {
	time     time.Duration
	programs int
}

// table has the costs of each row, in the order of the sizes.
type table struct {
	rows  []string
	costs map[string][]cost
}

// compare runs a part of the benchmark at two sizes.
func compare(t *testing.T, defaults string, part func(meter)) {
	results := &table{costs: map[string][]cost{}}
	profiler := startProfiler(t)
	for size := range strings.SplitSeq(cmp.Or(*sizes, defaults), ",") {
		guests, err := strconv.Atoi(size)
		require.NoError(t, err)
		withSite(t, guests, func(s site) { part(meter{s, results, profiler}) })
	}

	out := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(out, "\n%s GUESTS\tSECONDS\t\tRATIO\tPROGRAMS\n", cmp.Or(*sizes, defaults))
	for _, row := range results.rows {
		costs := results.costs[row]
		few := costs[0]
		many := costs[len(costs)-1]
		fmt.Fprintf(out, "%s\t%.3f\t%.3f\t%.1f\t%d\t%d\n",
			row, few.time.Seconds(), many.time.Seconds(), float64(many.time)/float64(few.time), few.programs, many.programs)
	}
	require.NoError(t, out.Flush())
}

// meter measures the commands of a site. In their lines, DIR stands for its backup directory.
type meter struct {
	site
	results  *table
	profiler profiler
}

func (m meter) changes(lines ...string) {
	for _, line := range lines {
		m.change(line, line)
	}
}

// change measures a command once.
func (m meter) change(row, line string) {
	if !m.skips(row) {
		m.note(row, m.measure(row, line))
	}
}

// queries measures commands that change nothing. It repeats a short one, and takes its fastest run.
func (m meter) queries(lines ...string) {
	const (
		repetitions = 4
		short       = 100 * time.Millisecond
	)
	for _, line := range lines {
		if m.skips(line) {
			continue
		}
		best := m.measure(line, line)
		for i := 0; i < repetitions && best.time < short; i++ {
			if next := m.measure(line, line); next.time < best.time {
				best = next
			}
		}
		m.note(line, best)
	}
}

func (meter) skips(row string) bool { return regexp.MustCompile(*skipped).MatchString(row) }

// idle measures the background tasks of both hosts.
func (m meter) idle() {
	const row = "idle for nine minutes"
	if !m.skips(row) {
		time.Sleep(15 * time.Minute) // after a boot, hosts look for late storage
		m.note(row, m.costOf(row, func() { time.Sleep(9 * time.Minute) }))
	}
}

func (m meter) measure(row, line string) cost {
	return m.costOf(row, func() {
		output, exitCode := m.run(strings.ReplaceAll(line, "DIR", m.sim.Dir))
		assert.Zero(m, exitCode, "%s: %.500s", row, output)
	})
}

func (m meter) costOf(row string, work func()) cost {
	m.settle()
	m.takePrograms()
	runtime.GC()
	defer m.profiler.record(fmt.Sprint(len(m.guests), " ", row))()

	before := m.processorTime()
	work()
	spent := m.processorTime() - before
	return cost{spent, m.takePrograms()}
}

func (m meter) note(row string, c cost) {
	fmt.Printf("%d guests: %.3f s, %d programs: %s\n", len(m.guests), c.time.Seconds(), c.programs, row)
	if m.results.costs[row] == nil {
		m.results.rows = append(m.results.rows, row)
	}
	m.results.costs[row] = append(m.results.costs[row], c)
}

func (m meter) processorTime() time.Duration {
	var usage syscall.Rusage
	require.NoError(m, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// profiler runs functions outside the simulation, whose clock the goroutine of a profile would stop.
type profiler struct {
	t     *testing.T
	calls chan func()
}

func startProfiler(t *testing.T) profiler {
	p := profiler{t, make(chan func())}
	t.Cleanup(func() { close(p.calls) })
	go func() {
		for call := range p.calls {
			call()
		}
	}()
	return p
}

func (p profiler) do(call func()) {
	p.calls <- call
	p.calls <- func() {} // it is received when the first has returned
}

// record begins a profile, if any are requested.
func (p profiler) record(name string) (stop func()) {
	if *profiles == "" {
		return func() {}
	}
	file, err := os.Create(filepath.Join(*profiles, regexp.MustCompile(`\W+`).ReplaceAllString(name, "-")+".pprof"))
	require.NoError(p.t, err)
	p.do(func() { assert.NoError(p.t, pprof.StartCPUProfile(file)) })
	return func() {
		p.do(pprof.StopCPUProfile)
		assert.NoError(p.t, file.Close())
	}
}
