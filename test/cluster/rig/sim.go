package rig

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
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/job/jobtest"
	"virtlvm/internal/command/snapshot"
	"virtlvm/internal/daemon/node"
	"virtlvm/test/admin"
	"virtlvm/test/cluster"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// AdminSim is an admin.Driver for simulated hosts. It runs in a synctest bubble, with the daemons' real loops.
type AdminSim struct {
	*Rig
	Dir        string
	StopLoops  map[*cluster.Host]func() // ends the loops
	daemons    []*cluster.Daemon        // including the dead ones
	scheduling chan struct{}            // closed to let the hosts run backup policies
	parsed     map[string]admin.Domain
	PlainLines map[string]string // cache of withoutIncidentals
	// rawSizes has the sizes of the raw volumes of running guests, as QEMU knows them.
	rawSizes sync.Map
	Writer   numberWriter
	// ReportsBoots lets a host that recovers tell the others which guests it has lost, as the daemon of a real host does.
	ReportsBoots bool
}

// NewAdminSim creates simulated hosts and starts their loops. It must be called in a synctest bubble.
func NewAdminSim(t *testing.T, hosts []string, adapt ...func(*cluster.Host, *deps.Deps)) *AdminSim {
	dir := t.TempDir() // commands do not accept files in /dev/shm
	info, err := os.Stat(dir)
	require.NoError(t, err)
	time.Sleep(time.Until(info.ModTime())) // the bubble's clock begins in 2000, and that of files does not

	s := &AdminSim{Dir: dir, scheduling: make(chan struct{}), StopLoops: map[*cluster.Host]func(){}, parsed: map[string]admin.Domain{}}
	s.Writer.last = map[string]lastWrite{}
	s.PlainLines = map[string]string{}
	var locks sync.Map
	c := cluster.NewWith(t, cluster.Options{
		Hosts: hosts, VGs: []san.VGSpec{{Name: "vg_san"}, {Name: "vg_two"}},
		Lock: func(host, name string) (func(), error) { // a goroutine in flock would stop the clock
			lock, _ := locks.LoadOrStore(host+" "+name, make(chan struct{}, 1))
			lock.(chan struct{}) <- struct{}{}
			return func() { <-lock.(chan struct{}) }, nil
		},
		Changed: func(host string, _ fakevirt.Change) {
			if d := s.Cluster.Hosts[host].Daemon(); d != nil {
				d.Engine.Kick()
			}
		},
	})
	s.Rig = &Rig{T: t, Cluster: c, A: c.Hosts[hosts[0]], Jobs: map[string]*jobtest.InProcess{}, Kill: &Killer{}, sim: s}
	s.Adapt = func(h *cluster.Host, d *deps.Deps) {
		s.useQEMU(h, d)
		for _, change := range adapt {
			change(h, d)
		}
		addFaults(c, d)
	}
	s.Images = &RealImages{Rig: s.Rig}
	for _, host := range hosts {
		h := c.Hosts[host]
		h.AbortBlockJob.Set(virtOf{h, s.Rig}.AbortBlockJob)
		s.Jobs[host] = &jobtest.InProcess{Run: qemuHost{h, s}.step}
		s.SetMemory(h, 1024)
		s.PutFile(h, "/dev/urandom", "") // a new guest needs it to migrate
	}
	c.Commands.Set(s.connect)
	for _, host := range hosts {
		s.Launch(c.Hosts[host])
	}
	t.Cleanup(func() {
		for _, stop := range s.StopLoops {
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

// Launch starts the daemon of a host, with its command manager and its loops.
func (s *AdminSim) Launch(h *cluster.Host) {
	h.StartDaemon()
	d := h.Daemon()
	s.daemons = append(s.daemons, d)
	m := s.ManageOn(h, d.Peers(), time.After)
	loops, cancel := context.WithCancel(ctx)
	go func() {
		<-d.Dead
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
					s.NewScheduler(h).Run(ctx)
				case <-ctx.Done():
				}
			}
		}
		d.Node.Background.Start(loops, background)
	}
	s.StopLoops[h] = func() { cancel(); m.End() }
}

// Submit implements admin.Driver.
func (s *AdminSim) Submit(host, kind string, args any) api.Command {
	c, err := s.Confirm(host, kind, args, "")
	if err != nil {
		return api.Command{Error: err.Error()}
	}
	return c
}

// Request implements admin.Driver.
func (s *AdminSim) Request(host, route string, body, answer any) (err error) {
	var result any
	switch n := s.Cluster.Hosts[host].Node().Alarms; route {
	case api.RouteAlarms:
		result = n.Alarms(ctx)
	case api.RouteAudit:
		result, err = s.Cluster.Hosts[host].Node().History.Audit(ctx, api.AuditFilter{Limit: 100}, nil)
	case api.RouteLog:
		result, err = s.Cluster.Hosts[host].Node().History.Query(ctx, api.LogFilter{AuditFilter: api.AuditFilter{Limit: 100_000}}, nil)
	case api.RouteGrants:
		result, err = guestcheck.Grants(ctx, s.Cluster.Hosts[host].Node().Deps().Records(), s.Cluster.Hosts[host].Node().Deps().Engine)
	case api.RouteBackupStatus + "?proof=true":
		result, err = s.Cluster.Hosts[host].Node().Backups().Query(ctx, api.BackupStatusQuery{Proof: true})
	case api.RouteClusterSettings:
		result = s.Cluster.Hosts[host].Node().Settings.Show(ctx)
	case api.RouteVGRecovery:
		result, err = s.Cluster.Hosts[host].Node().VGRecovery().Recover(ctx, body.(api.VGRecoveryRequest))
	case api.RouteFilesOpen:
		sessions := s.Cluster.Hosts[host].Node().Browsing
		sessions.RunDir = os.TempDir() // the host's own is too long for a socket
		result, err = sessions.Open(command.WithCause(ctx, "operator uid 0"), body.(api.FilesOpenRequest))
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

// Run implements admin.Driver.
func (s *AdminSim) Run(host, stdin string, argv ...string) error {
	h := s.Cluster.Hosts[host]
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
		return os.Remove(filepath.Join(h.SavedDir(), guest+".save"))
	case "migrate":
		return fakevirt.Migrate(ctx, h.Virt, s.Cluster.Hosts[last].Virt, argv[len(argv)-2], fakevirt.MigrateOptions{Persistent: true})
	case "snapshot-create-as":
		target, device, _ := strings.Cut(argv[slices.Index(argv, "--diskspec")+1], ",stype=block,file=")
		return q.snapshot(guest, target, device)
	case "blockcommit":
		return q.commitAndPivot(guest, argv[3])
	case "blockpull":
		return s.BlockPull(h, guest, argv[3])
	}
	s.T.Fatalf("cannot simulate %q", argv)
	return nil
}

// Write implements admin.Driver.
func (s *AdminSim) Write(host, guest, target string, offset int64, value byte) {
	q := qemuHost{s.Cluster.Hosts[host], s}
	s.AsQEMU(q.layers(guest, target), "qemu-io", "-t", "unsafe", "-c", fmt.Sprintf("write -P %d %d %d", value, offset, admin.BlockSize))
}

// Snapshots implements admin.Driver.
func (s *AdminSim) Snapshots(host, guest string) ([]api.GuestSnapshot, error) {
	h := s.Cluster.Hosts[host]
	return snapshot.Lister(s.Deps(h.Daemon(), s.Kill))(ctx, guest)
}

// Observe implements admin.Driver.
func (s *AdminSim) Observe() admin.State {
	time.Sleep(2100 * time.Millisecond) // one round of the registry stores an edit, and the next installs it
	synctest.Wait()
	state := admin.State{Hosts: map[string]admin.Host{}, Volumes: s.Volumes()}
	s.rawSizes.Clear()
	for h := range s.StopLoops {
		host := admin.Host{Defined: s.domains(h.Dir + "/etc/libvirt/qemu"), Running: s.domains(h.Virt.RunDir())}
		images, _ := os.ReadDir(h.SavedDir())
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

// Volumes returns the content of each volume, by name.
func (s *AdminSim) Volumes() map[string]io.ReaderAt {
	all, err := s.Cluster.SAN.Volumes()
	require.NoError(s.T, err)
	files := map[string]io.ReaderAt{}
	for _, v := range all {
		files[v.VG+"/"+v.Name] = volumeFile(v.Data)
	}
	return files
}

func (s *AdminSim) domains(dir string) (all []admin.Domain) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), ".xml") {
			continue
		}
		doc, err := os.ReadFile(filepath.Join(dir, e.Name()))
		require.NoError(s.T, err)
		dom, known := s.parsed[string(doc)]
		if !known {
			dom, err = admin.ParseDomain(string(doc))
			require.NoError(s.T, err)
			s.parsed[dom.XML] = dom
		}
		all = append(all, dom)
	}
	return all
}

// Fail cuts the power, and waits until the host's leases have expired.
func (s *AdminSim) Fail(host string) {
	h := s.Cluster.Hosts[host]
	s.StopLoops[h]()
	delete(s.StopLoops, h)
	h.PowerCut()
	time.Sleep(90 * time.Second)
}

// Reinstall implements admin.Driver.
func (s *AdminSim) Reinstall(host string, definitions []admin.Domain) {
	h := s.Cluster.Hosts[host]
	for _, dir := range []string{"state", "files", "etc/libvirt/qemu"} {
		require.NoError(s.T, os.RemoveAll(filepath.Join(h.Dir, dir)))
	}
	require.NoError(s.T, os.Mkdir(h.Dir+"/etc/libvirt/qemu", 0o755))
	for _, d := range definitions {
		path, then := h.Dir+"/etc/libvirt/qemu/"+d.Name+".xml", time.Now().AddDate(0, -1, 0)
		require.NoError(s.T, os.WriteFile(path, []byte(d.XML), 0o600))
		require.NoError(s.T, os.Chtimes(path, then, then))
	}
	s.Jobs[host] = &jobtest.InProcess{Run: qemuHost{h, s}.step}
}

// Readmit implements admin.Driver.
func (s *AdminSim) Readmit(host string) {
	for other := range s.StopLoops {
		for _, vg := range other.Engine().Scope.VGs() {
			tags, _ := model.Removals(vg.Tags, host)
			for _, tag := range tags {
				_, err := other.Run("vgchange", "--deltag", tag, vg.Name)
				require.NoError(s.T, err)
			}
		}
		other.Engine().Survey(ctx)
	}
}

func (s *AdminSim) reportBoot(h *cluster.Host, previous string) {
	n := h.Node()
	lost, err := n.LostGuests()
	require.NoError(s.T, err)
	found := api.BootFindings{Boot: h.BootID(), Previous: previous, Clean: api.No, Watchdog: api.No}
	d := h.Daemon()
	running, cancel := context.WithCancel(ctx)
	go func() {
		<-d.Dead
		cancel()
	}()
	go n.Outages.Booted(running, h.Now(), lost, func(string) api.BootFindings { return found })
}

// Recover implements admin.Driver.
func (s *AdminSim) Recover(host string) {
	h := s.Cluster.Hosts[host]
	previous := h.BootID()
	h.PowerOn()
	_, _ = h.Run("vgchange", "--lockstart") // as lvmlocks.service does, for new VGs too
	s.Launch(h)
	if s.ReportsBoots {
		s.reportBoot(h, previous)
	}
	time.Sleep(20 * time.Second) // the other hosts see its new generation
}

// ShowStory is the flag that prints what happens in each schedule.
var ShowStory = flag.Bool("sim.story", false, "print what happens in each schedule")
