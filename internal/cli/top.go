package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/rates"
	"virtlvm/internal/client"
)

const (
	firstInterval   = time.Second
	refreshInterval = 2 * time.Second
	minInterval     = 100 * time.Millisecond
)

// sortKeys are the values of `top --sort`. The first is the default.
func sortKeys() []string {
	return []string{"limit", "cpu", "wait", "memory", "iops", "throughput", "latency", "network", "name"}
}

func (p *program) topCommand() *cli.Command {
	return spec{
		name:    "top",
		args:    "[PATTERN...]",
		summary: "Show the load of the running guests and of the hosts",
		text: "Refreshes in a terminal until you press q, and otherwise prints once. A PATTERN selects names as in " +
			"`virtlvm list`. CPU is the processor time of a guest, and WAIT the time that it waits for a processor; 100% is one " +
			"processor. MEM is its resident memory. READ and WRITE are the bytes per second of its disks, and IN and OUT those of " +
			"its interfaces. LATENCY is the mean duration of a disk request. LIMITED names the limits that hold it back: cpu, disk " +
			"or network. `?` means that a value cannot be determined, and a warning says why. A second table has a row for each " +
			"host, with the traffic of its physical disks and interfaces. A host is `silent` if it is up but does not answer.",
		example: "virtlvm top --sort iops --tag web",
		flags: []cli.Flag{
			valueFlag("sort", "Sort by `FIGURE`: "+strings.Join(sortKeys(), ", "), "limit, which puts limited guests first, then by CPU"),
			tagFilterFlag("Show only"),
			valueFlag("on", "Show only `HOST` and the guests that run on it", ""),
			boolFlag("once", "Print once, also in a terminal"),
			valueFlag("interval", "Measure over `DURATION`", "1s, and 2s for each refresh"),
		},
		run: p.top,
	}.command()
}

func (p *program) top(c *cli.Context, patterns []string) error {
	key := cmp.Or(strings.ToLower(c.String("sort")), sortKeys()[0])
	if !slices.Contains(sortKeys(), key) {
		return usageError("cannot sort by %q; specify one of: %s", c.String("sort"), strings.Join(sortKeys(), ", "))
	}
	if c.IsSet("interval") && c.Duration("interval") < minInterval {
		return usageError("--interval must be at least %s", minInterval)
	}
	selected, err := guestFilter(c, patterns)
	if err != nil {
		return err
	}
	conn, done, err := connect(c)
	if err != nil {
		return err
	}
	defer done()

	ranker := &ranker{conn: conn, key: key, selected: selected}
	if err := ranker.sample(c); err != nil {
		return err
	}
	refreshes := p.width > 0 && !c.Bool("once") && !c.Bool("json")
	if refreshes {
		return p.refreshTop(c, ranker)
	}
	ranking, err := ranker.next(c, firstInterval)
	if err != nil {
		return err
	}
	return show(p, c, ranking, func(ranking loadRanking) error {
		for _, gap := range ranking.Gaps {
			warn(c, gap.String())
		}
		if err := p.rankedGuests(ranking.Guests); err != nil {
			return err
		}
		p.printf("\n")
		return p.rankedHosts(ranking.Hosts)
	})
}

// ranker compares each sample of the cluster with the one before.
type ranker struct {
	conn     *client.Client
	key      string
	selected func(api.ClusterGuest) bool

	last  []api.HostLoad
	began time.Time // of the last sample
	peers api.Peers // as of the last change of the hosts in the samples
}

func (r *ranker) sample(c *cli.Context) error {
	r.began = time.Now()
	hosts, err := limited(c, quick, r.conn.Load)
	if err != nil {
		return err
	}
	hasSameHosts := slices.EqualFunc(hosts, r.last, func(a, b api.HostLoad) bool { return a.Host == b.Host })
	if !hasSameHosts {
		peers, err := limited(c, quick, r.conn.Peers)
		if err != nil {
			return err
		}
		r.peers = peers
	}
	r.last = hosts
	return nil
}

// next returns the load since the last sample. The interval includes the time that this sample has taken.
func (r *ranker) next(c *cli.Context, defaultInterval time.Duration) (loadRanking, error) {
	interval := cmp.Or(c.Duration("interval"), defaultInterval)
	select {
	case <-time.After(interval - time.Since(r.began)):
	case <-c.Done():
		return loadRanking{}, api.NewError(api.KindUnknown, "the measurement was interrupted")
	}
	before := r.last
	if err := r.sample(c); err != nil {
		return loadRanking{}, err
	}

	ranking := rank(before, r.last, r.selected)
	sortGuests(ranking.Guests, r.key)
	ranking.Hosts = rankHosts(before, r.last, r.peers)
	if only := c.String("on"); only != "" {
		ranking.Hosts = slices.DeleteFunc(ranking.Hosts, func(h rankedHost) bool { return h.Name != only })
	}
	return ranking, nil
}

func (p *program) rankedGuests(guests []rankedGuest) error {
	if len(guests) == 0 {
		p.printf("no running guests\n")
		return nil
	}
	return p.table("GUEST|HOST|CPU|WAIT|MEM?|IOPS|READ|WRITE|LATENCY|IN?|OUT?|LIMITED", collect(guests, rankedGuest.cells))
}

func (g rankedGuest) cells() []string {
	// Without a problem, an absent figure does not apply, such as the traffic of a guest without an interface.
	absent := ""
	if g.Problem != "" {
		absent = unknownCell
	}
	figure := figuresOr(absent)
	return []string{
		g.Name, g.Host, figure(g.CPU, busyShare), figure(g.CPUWait, busyShare), figure(g.Memory, roundBytes),
		figure(g.IOPS, roundCount), figure(g.Read, roundBytes), figure(g.Written, roundBytes), figure(g.Latency, shortLatency),
		figure(g.Received, roundBytes), figure(g.Sent, roundBytes), cmp.Or(strings.Join(g.Limited, ","), absent),
	}
}

// figuresOr returns a function that formats a figure, or returns absent if there is none.
func figuresOr(absent string) func(value *float64, format func(float64) string) string {
	return func(value *float64, format func(float64) string) string {
		if value == nil {
			return absent
		}
		return format(*value)
	}
}

func busyShare(processors float64) string { return fmt.Sprintf("%.0f%%", 100*processors) }

func roundCount(n float64) string { return fmt.Sprintf("%.0f", n) }

func roundBytes(bytes float64) string { return cmp.Or(shortSize(int64(bytes)), "0") }

// shortLatency formats seconds, such as "0.25ms" or "12ms".
func shortLatency(seconds float64) string {
	if seconds < 0.01 {
		return fmt.Sprintf("%.2fms", 1000*seconds)
	}
	return duration(time.Duration(seconds * float64(time.Second)))
}

// sortGuests puts the largest figure first, and unknown ones last.
func sortGuests(guests []rankedGuest, key string) {
	slices.SortFunc(guests, func(a, b rankedGuest) int {
		byName := cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.UUID, b.UUID))
		if key == "name" {
			return byName
		}
		byCPU := cmp.Compare(sumOfFigures(b.CPU), sumOfFigures(a.CPU))
		return cmp.Or(cmp.Compare(sortValue(b.Guest, key), sortValue(a.Guest, key)), byCPU, byName)
	})
}

func sortValue(g rates.Guest, key string) float64 {
	switch key {
	case "cpu":
		return sumOfFigures(g.CPU)
	case "wait":
		return sumOfFigures(g.CPUWait)
	case "memory":
		return sumOfFigures(g.Memory)
	case "iops":
		return sumOfFigures(g.IOPS)
	case "throughput":
		return sumOfFigures(g.Read, g.Written)
	case "latency":
		return sumOfFigures(g.Latency)
	case "network":
		return sumOfFigures(g.Received, g.Sent)
	}
	return float64(min(len(g.Limited), 1))
}

// sumOfFigures returns -1 if one is unknown.
func sumOfFigures(figures ...*float64) (sum float64) {
	for _, figure := range figures {
		if figure == nil {
			return -1
		}
		sum += *figure
	}
	return sum
}
