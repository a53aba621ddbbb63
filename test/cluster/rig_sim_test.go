package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job/jobtest"
	"virtlvm/internal/command/snapshot"
	"virtlvm/internal/daemon/node"
	"virtlvm/test/admin"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// adminSim is an admin.Driver for simulated hosts. It runs in a synctest bubble, with the daemons' real loops.
type adminSim struct {
	*rig
	dir        string
	stop       map[*Host]func() // ends the loops
	daemons    []*Daemon        // including the dead ones
	scheduling chan struct{}    // closed to let the hosts run backup policies
	parsed     map[string]admin.Domain
	plainLines map[string]string // cache of withoutIncidentals
	// rawSizes has the sizes of the raw volumes of running guests, as QEMU knows them.
	rawSizes sync.Map
	writer   numberWriter
}

func newAdminSim(t *testing.T, hosts []string, adapt ...func(*Host, *deps.Deps)) *adminSim {
	dir := t.TempDir() // commands do not accept files in /dev/shm
	info, err := os.Stat(dir)
	require.NoError(t, err)
	time.Sleep(time.Until(info.ModTime())) // the bubble's clock begins in 2000, and that of files does not

	s := &adminSim{dir: dir, scheduling: make(chan struct{}), stop: map[*Host]func(){}, parsed: map[string]admin.Domain{}}
	s.writer.last = map[string]lastWrite{}
	s.plainLines = map[string]string{}
	var locks sync.Map
	c := NewWith(t, Options{
		Hosts: hosts, VGs: []san.VGSpec{{Name: "vg_san"}, {Name: "vg_two"}},
		Lock: func(host, name string) (func(), error) { // a goroutine in flock would stop the clock
			lock, _ := locks.LoadOrStore(host+" "+name, make(chan struct{}, 1))
			lock.(chan struct{}) <- struct{}{}
			return func() { <-lock.(chan struct{}) }, nil
		},
		Changed: func(host string, _ fakevirt.Change) {
			if d := s.c.Hosts[host].Daemon(); d != nil {
				d.engine.Kick()
			}
		},
	})
	s.rig = &rig{t: t, c: c, a: c.Hosts[hosts[0]], jobs: map[string]*jobtest.InProcess{}, kill: &killer{}, sim: s}
	s.adapt = func(h *Host, d *deps.Deps) {
		s.useQEMU(h, d)
		for _, change := range adapt {
			change(h, d)
		}
		c.addFaults(d)
	}
	s.images = &realImages{r: s.rig}
	for _, host := range hosts {
		h := c.Hosts[host]
		h.abortBlockJob.Set(virtOf{h, s.rig}.AbortBlockJob)
		s.jobs[host] = &jobtest.InProcess{Run: qemuHost{h, s}.step}
		s.setMemory(h, 1024)
		s.putFile(h, "/dev/urandom", "") // a new guest needs it to migrate
	}
	c.Commands.Set(s.connect)
	for _, host := range hosts {
		s.launch(c.Hosts[host])
	}
	t.Cleanup(func() {
		for _, stop := range s.stop {
			stop()
		}
		for _, h := range c.Hosts {
			h.StopDaemon()
		}
		time.Sleep(time.Hour) // lets all timers expire
		for _, d := range s.daemons {
			_ = d.Node.Store.Close() // a call that was in progress at a power cut opens the journal again
		}
	})
	return s
}

func (s *adminSim) launch(h *Host) {
	h.StartDaemon()
	d := h.Daemon()
	s.daemons = append(s.daemons, d)
	m := s.manageOn(h, d.Peers(), time.After)
	loops, cancel := context.WithCancel(ctx)
	go func() {
		<-d.dead
		cancel()
	}()
	for _, background := range d.Node.Tasks() {
		switch background.Name {
		case node.TaskReconcile, node.TaskCommands: // they run already
			continue
		case node.TaskPolicies:
			background.Run = func(ctx context.Context) {
				select {
				case <-s.scheduling:
					s.newScheduler(h).Run(ctx)
				case <-ctx.Done():
				}
			}
		}
		d.Node.Background.Start(loops, background)
	}
	s.stop[h] = func() { cancel(); m.stop() }
}

func (s *adminSim) Submit(host, kind string, args any) api.Command {
	doc, err := json.Marshal(args)
	require.NoError(s.t, err)
	m := s.c.Hosts[host].Node().Commands()
	c, err := m.Request(ctx, api.CommandRequest{Kind: kind, Args: doc}, "operator uid 0")
	if err != nil {
		return api.Command{Error: err.Error()}
	}
	waiting, cancel := context.WithTimeout(ctx, 20*time.Minute)
	defer cancel()
	m.AwaitEnd(waiting, c.ID)
	c, err = m.View(ctx, c.ID, false)
	require.NoError(s.t, err)
	checkSchemas(s.t, args, c)
	return c
}

func (s *adminSim) Request(host, route string, body, answer any) (err error) {
	var result any
	switch n := s.c.Hosts[host].Node().Alarms; route {
	case api.RouteAlarms:
		result = n.Alarms(ctx)
	case api.RouteAudit:
		result = s.c.Hosts[host].Node().Audit.Log.Query(ctx, api.AuditFilter{Limit: 100})
	case api.RouteSilences:
		result, err = n.Silences()
	case api.RouteSilence:
		result, err = n.Silence(ctx, body.(api.SilenceRequest))
	case api.RouteUnsilence:
		result, err = n.Unsilence(ctx, body.(api.UnsilenceRequest))
	case api.RouteNotify:
		result, err = n.Targets()
	case api.RouteNotifySet:
		result, err = n.Set(ctx, body.(api.NotifySetRequest))
	case api.RouteNotifyTest:
		result, err = n.Test(ctx, body.(api.NotifyNameRequest))
	case api.RouteNotifyDelete:
		result, err = n.Delete(ctx, body.(api.NotifyNameRequest))
	}
	doc, _ := json.Marshal(result)
	return cmp.Or(err, json.Unmarshal(doc, answer))
}

func (s *adminSim) Run(host, stdin string, argv ...string) error {
	h := s.c.Hosts[host]
	if argv[0] != "virsh" {
		_, err := h.Run(argv...)
		return err
	}
	q, guest, last := qemuHost{h, s}, argv[2], argv[len(argv)-1]
	switch argv[1] {
	case "define":
		_, err := h.Virt.Define(ctx, []byte(stdin))
		return err
	case "undefine":
		return h.Virt.Undefine(ctx, guest, slices.Contains(argv, "--managed-save"))
	case "domrename":
		return h.Virt.Rename(ctx, guest, last)
	case "start":
		return h.Virt.Start(ctx, guest)
	case "destroy":
		return h.Virt.Destroy(ctx, guest)
	case "managedsave":
		return h.Virt.ManagedSave(ctx, guest)
	case "managedsave-remove":
		return os.Remove(filepath.Join(h.savedDir(), guest+".save"))
	case "migrate":
		return fakevirt.Migrate(ctx, h.Virt, s.c.Hosts[last].Virt, argv[len(argv)-2], fakevirt.MigrateOptions{Persistent: true})
	case "snapshot-create-as":
		target, device, _ := strings.Cut(argv[slices.Index(argv, "--diskspec")+1], ",stype=block,file=")
		return q.snapshot(guest, target, device)
	case "blockcommit":
		return q.commitAndPivot(guest, argv[3])
	case "blockpull":
		return s.blockPull(h, guest, argv[3])
	}
	s.t.Fatalf("cannot simulate %q", argv)
	return nil
}

func (s *adminSim) Write(host, guest, target string, offset int64, value byte) {
	q := qemuHost{s.c.Hosts[host], s}
	s.asQEMU(q.layers(guest, target), "qemu-io", "-t", "unsafe", "-c", fmt.Sprintf("write -P %d %d %d", value, offset, admin.BlockSize))
}

func (s *adminSim) Snapshots(host, guest string) ([]api.GuestSnapshot, error) {
	h := s.c.Hosts[host]
	return snapshot.Lister(s.deps(h.Daemon(), s.kill))(ctx, guest)
}

func (s *adminSim) Observe() admin.State {
	time.Sleep(2100 * time.Millisecond) // one round of the registry stores an edit, and the next installs it
	synctest.Wait()
	state := admin.State{Hosts: map[string]admin.Host{}, Volumes: s.volumes()}
	s.rawSizes.Clear()
	for h := range s.stop {
		host := admin.Host{Defined: s.domains(h.dir + "/etc/libvirt/qemu"), Running: s.domains(h.Virt.RunDir())}
		images, _ := os.ReadDir(h.savedDir())
		for _, image := range images {
			host.Saved = append(host.Saved, strings.TrimSuffix(image.Name(), ".save"))
		}
		state.Hosts[h.Name] = host
		for _, dom := range host.Running {
			for _, d := range dom.Disks {
				if len(d.Layers) == 0 {
					continue
				}
				size, _ := state.Size(d.Layers[0])
				s.rawSizes.Store(d.Layers[0].Volume, size)
			}
		}
	}
	return state
}

// volumeFile is the path of the file behind a volume.
type volumeFile string

func (v volumeFile) ReadAt(p []byte, offset int64) (int, error) {
	f, err := os.Open(string(v))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return f.ReadAt(p, offset)
}

func (s *adminSim) volumes() map[string]io.ReaderAt {
	all, err := s.c.SAN.Volumes()
	require.NoError(s.t, err)
	files := map[string]io.ReaderAt{}
	for _, v := range all {
		files[v.VG+"/"+v.Name] = volumeFile(v.Data)
	}
	return files
}

func (s *adminSim) domains(dir string) (all []admin.Domain) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), ".xml") {
			continue
		}
		doc, err := os.ReadFile(filepath.Join(dir, e.Name()))
		require.NoError(s.t, err)
		dom, known := s.parsed[string(doc)]
		if !known {
			dom, err = admin.ParseDomain(string(doc))
			require.NoError(s.t, err)
			s.parsed[dom.XML] = dom
		}
		all = append(all, dom)
	}
	return all
}

// Fail cuts the power, and waits until the host's leases have expired.
func (s *adminSim) Fail(host string) {
	h := s.c.Hosts[host]
	s.stop[h]()
	delete(s.stop, h)
	h.PowerCut()
	time.Sleep(90 * time.Second)
}

func (s *adminSim) Reinstall(host string, definitions []admin.Domain) {
	h := s.c.Hosts[host]
	for _, dir := range []string{"state", "files", "etc/libvirt/qemu"} {
		require.NoError(s.t, os.RemoveAll(filepath.Join(h.dir, dir)))
	}
	require.NoError(s.t, os.Mkdir(h.dir+"/etc/libvirt/qemu", 0o755))
	for _, d := range definitions {
		path, then := h.dir+"/etc/libvirt/qemu/"+d.Name+".xml", time.Now().AddDate(0, -1, 0)
		require.NoError(s.t, os.WriteFile(path, []byte(d.XML), 0o600))
		require.NoError(s.t, os.Chtimes(path, then, then))
	}
	s.jobs[host] = &jobtest.InProcess{Run: qemuHost{h, s}.step}
}

func (s *adminSim) Readmit(host string) {
	for other := range s.stop {
		for _, vg := range other.Engine().Scope.VGs() {
			tags, _ := model.Removals(vg.Tags, host)
			for _, tag := range tags {
				_, err := other.Run("vgchange", "--deltag", tag, vg.Name)
				require.NoError(s.t, err)
			}
		}
		other.Engine().Survey(ctx)
	}
}

func (s *adminSim) Recover(host string) {
	s.c.Hosts[host].PowerOn()
	_, _ = s.c.Hosts[host].Run("vgchange", "--lockstart") // as lvmlocks.service does, for new VGs too
	s.launch(s.c.Hosts[host])
	time.Sleep(20 * time.Second) // the other hosts see its new generation
}

var showStory = flag.Bool("sim.story", false, "print what happens in each schedule")
