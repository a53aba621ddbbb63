package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
)

// clusters measures a large cluster, and one with a tenth of its guests.
func (b *bench) clusters(ctx context.Context) error {
	var idle []float64
	for _, guests := range []int{b.plan.registered / 10, b.plan.registered} {
		c := &clusterRun{report: &b.report, prefix: fmt.Sprintf("cluster_%d_", guests)}
		c.stage = stage{repo: b.repo, memory: b.memory, disk: b.disk, programs: b.programs}
		err := errors.Join(b.stopDaemons(), c.build(ctx, b.plan.hosts, guests))
		for _, step := range []func(context.Context) error{c.settle, c.idleMinute, c.list, c.edit, c.failover, c.peakMemory} {
			if err == nil {
				err = step(ctx)
			}
		}
		if err := errors.Join(err, c.close()); err != nil {
			return err
		}
		idle = append(idle, c.idleCPU)
	}
	b.value("cluster_idle_cpu_ratio", idle[1]/idle[0], "x", 3)
	return nil
}

// clusterRun measures one site.
type clusterRun struct {
	site
	*report
	prefix  string
	idleCPU float64
}

// poll returns the time until a condition holds.
func poll(ctx context.Context, what string, pause time.Duration, holds func() bool) (time.Duration, error) {
	began := time.Now()
	for ; !holds(); time.Sleep(pause) {
		if ctx.Err() != nil || time.Since(began) > 5*time.Minute {
			return 0, errors.New("timed out waiting for " + what)
		}
	}
	return time.Since(began), nil
}

// settle waits until all guests are protected, and every host has read that.
func (c *clusterRun) settle(ctx context.Context) error {
	for _, m := range c.members {
		if _, err := poll(ctx, "all guests to be protected", 3*time.Second, func() bool {
			all, err := m.api.ClusterGuests(ctx)
			notes, _ := filepath.Glob(m.state + "/registry/*.json")
			return err == nil && len(notes) >= len(m.guests) &&
				!slices.ContainsFunc(all.Guests, func(g api.ClusterGuest) bool { return g.HA == nil || g.HA.State != "protected" })
		}); err != nil {
			return err
		}
	}
	time.Sleep(15 * time.Second)
	return nil
}

// idleMinute prints the mean of the hosts. Processor time is that of the daemon alone.
func (c *clusterRun) idleMinute(ctx context.Context) error {
	reads, stop, err := countReads(filepath.Join(c.san.Dir(), "luns", sharedVG))
	if err != nil {
		return err
	}
	defer stop()
	sample := func() (cpu time.Duration, programs int) {
		for _, m := range c.members {
			used, failed := m.daemon.cpu()
			cpu, programs, err = cpu+used, programs+since(nil, m.programs()), errors.Join(err, failed)
		}
		return cpu, programs
	}
	calls := c.peerCalls(ctx)
	cpu, programs := sample()
	reads.Store(0)
	time.Sleep(time.Minute)
	cpuAfter, programsAfter := sample()
	hosts := float64(len(c.members))
	c.idleCPU = float64((cpuAfter - cpu).Milliseconds()) / hosts
	c.value(c.prefix+"idle_cpu_ms", c.idleCPU, "ms", 0)
	c.value(c.prefix+"idle_programs", float64(programsAfter-programs)/hosts, "", 0)
	c.value(c.prefix+"idle_san_reads", float64(reads.Load())/hosts, "", 0)
	c.value(c.prefix+"idle_peer_calls", (c.peerCalls(ctx)-calls)/hosts, "", 0)
	return err
}

// countReads counts the reads of the files in a directory; see inotify(7).
func countReads(dir string) (reads *atomic.Int64, stop func(), err error) {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		return nil, nil, err
	}
	events, reads := os.NewFile(uintptr(fd), "inotify"), &atomic.Int64{}
	_, err = unix.InotifyAddWatch(fd, dir, unix.IN_ACCESS)
	go func() {
		b := make([]byte, 1<<20)
		for n, err := events.Read(b); err == nil; n, err = events.Read(b) {
			for at := 0; at < n; at += unix.SizeofInotifyEvent + int(binary.NativeEndian.Uint32(b[at+12:])) {
				reads.Add(1)
			}
			time.Sleep(50 * time.Millisecond) // waking a reader would add to the daemons' time
		}
	}()
	return reads, func() { _ = events.Close() }, err
}

// peerCalls sums the metric of all hosts.
func (c *clusterRun) peerCalls(ctx context.Context) (sum float64) {
	for _, m := range c.members {
		request, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://host"+api.RouteMetrics, http.NoBody) // a constant
		response, err := m.hookClient().Do(request)
		if err != nil {
			c.err = err
			continue
		}
		text, err := io.ReadAll(response.Body)
		c.err = errors.Join(c.err, err, response.Body.Close())
		for line := range strings.Lines(string(text)) {
			if f := strings.Fields(line); strings.HasPrefix(line, "virtlvm_peer_call_duration_seconds_count") {
				n, _ := strconv.ParseFloat(f[len(f)-1], 64)
				sum += n
			}
		}
	}
	return sum
}

func (c *clusterRun) list(ctx context.Context) error {
	var all samples
	for range 5 {
		began := time.Now()
		if guests, err := c.members[0].api.ClusterGuests(ctx); err != nil || len(guests.Unreachable) > 0 {
			return fmt.Errorf("cannot list the guests of %v: %w", guests.Unreachable, err)
		}
		all = append(all, time.Since(began))
	}
	c.times(c.prefix+"list", all)
	return nil
}

// edit times the way of a change on one host to the definitions of all.
func (c *clusterRun) edit(ctx context.Context) error {
	for _, m := range c.members {
		if _, err := m.virt.List(); err != nil { // fills the cache of the fake
			return err
		}
	}
	g, marker, calls := c.members[1].guests[0], []byte("<title>edited</title>"), c.peerCalls(ctx)
	if _, err := c.members[0].virt.Define(ctx, bytes.Replace(g.xml, []byte("</uuid>"), append([]byte("</uuid>"), marker...), 1)); err != nil {
		return err
	}
	took, err := poll(ctx, "the edit", 20*time.Millisecond, func() bool {
		return !slices.ContainsFunc(c.members, func(m *member) bool {
			text, _ := os.ReadFile(m.definition(g))
			return !bytes.Contains(text, marker)
		})
	})
	c.times(c.prefix+"edit", samples{took})
	c.value(c.prefix+"edit_peer_calls", c.peerCalls(ctx)-calls, "", 0)
	return err
}

// failover starts the last host's guests at once, and then cuts its power. As in the storm, lvchange takes 3 s.
func (c *clusterRun) failover(ctx context.Context) error {
	survivors, victim := c.members[:len(c.members)-1], c.members[len(c.members)-1]
	if len(victim.guests) == 0 {
		return nil
	}
	each := func(do func(context.Context, string) error) error {
		var all errgroup.Group
		for _, g := range victim.guests {
			all.Go(func() error { return do(ctx, g.name) })
		}
		return all.Wait()
	}
	if err := each(victim.virt.Destroy); err != nil {
		return err
	}
	time.Sleep(5 * time.Second)
	for _, m := range c.members {
		m.tools.lvchangeDelay.Store(int64(3 * time.Second))
	}
	began := time.Now()
	err := each(victim.virt.Start)
	batch := time.Since(began)
	victim.qemus.EndAll()
	if err := errors.Join(err, victim.daemon.cmd.Process.Kill(), victim.san.Crash()); err != nil {
		return err
	}
	time.Sleep(siteExpiry)
	waiting := slices.Clone(victim.guests)
	restart, err := poll(ctx, "the restarts", 100*time.Millisecond, func() bool {
		waiting = slices.DeleteFunc(waiting, func(g *guest) bool {
			return slices.ContainsFunc(survivors, func(m *member) bool {
				status, _ := os.ReadFile(filepath.Join(m.virt.RunDir(), g.name+".xml"))
				return bytes.Contains(status, []byte("state='running'")) && !bytes.Contains(status, []byte("async='start'"))
			})
		})
		return len(waiting) == 0
	})
	c.times(fmt.Sprint(c.prefix, "start_", len(victim.guests)), samples{batch})
	c.times(fmt.Sprint(c.prefix, "restart_", len(victim.guests)), samples{restart})
	c.value(c.prefix+"restart_ratio", restart.Seconds()/batch.Seconds(), "x", 1.5)
	return err
}

// peakMemory prints the highest resident memory that a surviving daemon has had.
func (c *clusterRun) peakMemory(context.Context) (err error) {
	var peak float64
	for _, m := range c.members[:len(c.members)-1] {
		mib, failed := m.daemon.memory("VmHWM:")
		peak, err = max(peak, mib), errors.Join(err, failed)
	}
	c.value(c.prefix+"peak_rss_mib", peak, "MiB", 96)
	return err
}
