package rig

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/test/admin"
	"virtlvm/test/cluster"
)

// disturber counts the points of a hostile round, and acts at the selected ones.
type disturber struct {
	s *AdminSim
	admin.Disturbance
	jitter bool
	cancel chan struct{}
	cut    chan *cluster.Host

	mu      sync.Mutex
	random  *rand.Rand
	result  admin.Aftermath
	records string // their headers at the last point
}

// recordHeaders changes whenever a record is written, which runs no program.
func (s *AdminSim) recordHeaders() (all string) {
	volumes := s.Volumes()
	for _, name := range cluster.SortedKeys(volumes) {
		if header := make([]byte, 128); strings.Contains(name, model.RecordLV("")) {
			_, _ = volumes[name].ReadAt(header, 0)
			all += string(header)
		}
	}
	return all
}

func (x *disturber) at(_ context.Context, d *cluster.Daemon, p cluster.Point) {
	if p.Kind == "journal" || p.Kind == "answer" {
		return
	}
	x.mu.Lock()
	if records := x.s.recordHeaders(); x.result.Cut == "" && (p.Kind == "change" && p.After || records != x.records) {
		x.records = records
		if x.result.Points++; x.result.Points == x.CancelAt {
			close(x.cancel)
		}
		if x.result.Points == x.CutAt {
			x.result.Cut, x.result.At = d.Host.Name, p.String()
			d.Kill()
			x.cut <- d.Host
		}
	}
	delay := time.Duration(x.random.ExpFloat64() * float64(20*time.Millisecond))
	x.mu.Unlock()
	if x.jitter && !d.Gone() && p.What != "resumed" {
		time.Sleep(delay)
	}
}

// Disturb implements admin.HostileDriver.
func (s *AdminSim) Disturb(requests []admin.Request, trouble admin.Disturbance) admin.Aftermath {
	x := &disturber{
		s: s, Disturbance: trouble, jitter: len(requests) > 1, cancel: make(chan struct{}), cut: make(chan *cluster.Host, 1),
		random: rand.New(rand.NewPCG(trouble.Seed, 0)), records: s.recordHeaders(),
	}
	if slices.ContainsFunc(requests, func(r admin.Request) bool { return r.Kind == api.KindBackupRestore }) {
		s.ShowToGuests(s.Dir)
	}
	s.Cluster.At.Set(x.at)
	waiting, stop := context.WithTimeout(ctx, 20*time.Minute)
	defer stop()
	commands, ended := make([]api.Command, len(requests)), make(chan struct{})
	var all sync.WaitGroup
	for i, r := range requests {
		all.Go(func() { commands[i] = x.submit(waiting, r, i == 0) })
	}
	go func() {
		all.Wait()
		time.Sleep(2 * time.Second) // the registry stores what the commands have changed
		close(ended)
	}()
	select {
	case h := <-x.cut:
		x.cut <- h
	case <-ended:
	}
	s.Cluster.At.Set(nil)
	x.mu.Lock()
	result := x.result
	x.CutAt = 0
	x.mu.Unlock()
	if result.Cut != "" {
		s.cutPower(<-x.cut, trouble.Dying)
		stop()
	}
	<-ended
	result.Commands = commands
	return result
}

func (x *disturber) submit(waiting context.Context, r admin.Request, cancellable bool) api.Command {
	m := x.s.Cluster.Hosts[r.Host].Node().Commands()
	c, err := m.Request(waiting, command.NewRequest(r.Kind, "", r.Args), "operator uid 0")
	if err != nil {
		return api.Command{Error: err.Error()}
	}
	if cancellable {
		go func() {
			select {
			case <-x.cancel:
				_, _ = m.Cancel(waiting, c.ID, api.CancelRequest{}, "operator uid 0") // it may have ended
			case <-waiting.Done():
			}
		}()
	}
	m.AwaitEnd(waiting, c.ID)
	result, _ := m.View(ctx, c.ID, false) // the host may have lost power
	CheckSchemas(x.s.T, r.Args, result)
	return result
}

// cutPower lets the guests of a host whose daemon has been killed write for the last time.
func (s *AdminSim) cutPower(h *cluster.Host, dying func(string, admin.Domain)) {
	synctest.Wait()
	for _, dom := range s.domains(h.Virt.RunDir()) {
		if !dom.Paused {
			dying(h.Name, dom)
		}
	}
	h.PowerCut()
	s.Jobs[h.Name].LoseAll(job.Rebooted)
	s.StopLoops[h]()
	delete(s.StopLoops, h)
	time.Sleep(90 * time.Second)
	// A goroutine of the killed daemon runs until its next point, and may have started a job meanwhile.
	s.Jobs[h.Name].LoseAll(job.Rebooted)
	for other := range s.StopLoops { // libvirt's keepalive ends the migrations from that host
		for _, dom := range s.domains(other.Virt.RunDir()) {
			require.NoError(s.T, other.Virt.ConnectionLost(ctx, dom.Name))
		}
	}
}

// point is a change that libvirt or a job makes for a command. A host without power makes none.
func (s *AdminSim) point(h *cluster.Host, what string, do func()) {
	d := h.Daemon()
	if d == nil {
		runtime.Goexit()
	}
	cluster.Around(ctx, d, "change", what, func() (none struct{}) { do(); return none })
}

// RunPolicies implements admin.HostileDriver.
func (s *AdminSim) RunPolicies() {
	select {
	case <-s.scheduling:
	default:
		close(s.scheduling)
	}
}

// Wait implements admin.HostileDriver.
func (*AdminSim) Wait(d time.Duration) { time.Sleep(d) }

// Unfinished implements admin.HostileDriver.
func (s *AdminSim) Unfinished() (open []string) {
	for h := range s.StopLoops {
		tasks, err := h.Store().Tasks(ctx)
		require.NoError(s.T, err)
		for _, task := range tasks {
			if c, _ := h.Node().Commands().View(ctx, task.ID, false); c.Finished.IsZero() && !strings.Contains(c.Cause, "backup policy") {
				open = append(open, fmt.Sprintf("%s on %s is %s: %s %+v", c.Kind, h.Name, c.State, c.Why, c.Progress))
			}
		}
	}
	return open
}

// ResolveUnacknowledged implements admin.HostileDriver.
func (s *AdminSim) ResolveUnacknowledged() (found bool) {
	for h := range s.StopLoops {
		tasks, err := h.Store().Tasks(ctx)
		require.NoError(s.T, err)
		for _, task := range tasks {
			c, err := h.Node().Commands().View(ctx, task.ID, false)
			require.NoError(s.T, err)
			asks := c.Finished.IsZero() && strings.Contains(c.Why, "did not acknowledge the command")
			if !asks || !s.sentToNewJournal(c) {
				continue
			}
			answer := api.ResolveRequest{As: string(command.FailedWord), Why: "it never started"}
			_, err = h.Node().Commands().Resolve(ctx, c.ID, answer, "operator uid 0")
			require.NoError(s.T, err)
			found = true
		}
	}
	return found
}

func (s *AdminSim) sentToNewJournal(c api.Command) bool {
	const margin = time.Minute + time.Second // of command.Manager.PeerAsk, for which the origin rounds up
	age, err := s.Cluster.Hosts[c.Executor].Store().Age(ctx)
	require.NoError(s.T, err)
	return age <= time.Since(c.Created)+margin
}

// pointLUNs makes a point of each change to a VG.
type pointLUNs struct {
	deps.LUNs
	q qemuHost
}

func (l pointLUNs) Run(ctx context.Context, argv ...string) (err error) {
	l.q.s.point(l.q.h, strings.Join(argv, " "), func() { err = l.LUNs.Run(ctx, argv...) })
	return err
}
