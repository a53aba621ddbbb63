package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// siteExpiry is the time from a host's failure to the expiry of its leases.
const siteExpiry = 30 * time.Second

// site is a cluster of daemons with a SAN of its own. All guests run, and have automatic restart.
type site struct {
	stage
	members []*member
}

// member is a host with its libvirt.
type member struct {
	*host
	qemus  *fakevirt.InProcess
	virt   *fakevirt.Host
	guests []*guest
}

// build creates the hosts and starts their daemons, which adopt the guests. The last host has 6% of them.
func (s *site) build(ctx context.Context, hosts, guests int) (err error) {
	o := san.Options{VGs: []san.VGSpec{{Name: sharedVG, Size: 1 << 40}}, Expiry: siteExpiry, Alone: true}
	for i := range hosts {
		o.Hosts = append(o.Hosts, fmt.Sprintf("kvm-%02d", i+1))
	}
	if s.san, err = san.Create(filepath.Join(s.memory, fmt.Sprint(guests)), o); err != nil {
		return err
	}
	s.san.Monotonic = func() time.Duration {
		var now unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // every Linux has it
		return time.Duration(now.Nano())
	}
	for _, name := range o.Hosts {
		if err := s.addMember(ctx, name); err != nil {
			return err
		}
	}
	all, _, err := s.fleet("vm", guests)
	for i, g := range all {
		m := s.members[i%(hosts-1)]
		if i < guests*6/100 {
			m = s.members[hosts-1]
		}
		if err := s.addGuest(ctx, m, g, fmt.Sprintf("11111111-2222-4333-8444-%012d", i)); err != nil {
			return err
		}
	}
	for _, m := range s.members {
		if _, err := s.start(ctx, m.host); err != nil {
			return err
		}
	}
	return err
}

func (s *site) addMember(ctx context.Context, name string) (err error) {
	m := &member{}
	if m.host, err = s.newHost(name); err != nil {
		return err
	}
	s.members, m.proc, m.qemus = append(s.members, m), m.path("proc"), fakevirt.NewInProcess(m.path("proc"))
	hook := fakevirt.ExecHook(s.program("hook/qemu"), m.env...)
	m.virt, err = fakevirt.New(fakevirt.Options{Name: name, Dir: m.dir, Launcher: m.qemus, Hook: hook})
	if err != nil {
		return err
	}
	go func() { _ = m.virt.Serve(ctx) }() // the daemon reports a missing libvirt
	// Process 1 is a wdmd that has a watchdog open.
	return errors.Join(
		os.MkdirAll(m.path("proc/1/fd"), 0o755), os.MkdirAll(m.path("sys/class/watchdog/watchdog-simulated"), 0o755),
		os.Symlink("/proc/sys", m.path("proc/sys")), os.Symlink("/dev/watchdog-simulated", m.path("proc/1/fd/3")),
		os.WriteFile(m.path("proc/1/comm"), []byte("wdmd\n"), 0o600), os.WriteFile(m.path("proc/1/stat"), []byte("1 (wdmd) S\n"), 0o600),
		os.WriteFile(m.path("proc/meminfo"), []byte("MemAvailable: 104857600 kB\n"), 0o600), s.newState(m.host),
	)
}

// addGuest registers, defines and starts a guest without a daemon, which is much faster.
func (s *site) addGuest(ctx context.Context, m *member, g *guest, uuid string) error {
	m.guests = append(m.guests, g)
	tags := []string{model.TagRecord + uuid, model.TagShared, model.TagRegistered}
	lv, err := s.san.AddLV(sharedVG, san.LVSpec{Name: model.RecordLV(uuid), Size: record.InitialSize, Tags: tags})
	if err != nil {
		return err
	}
	v := model.Volume{VG: sharedVG, LV: lv.Name, ID: model.VolumeID{LV: lv.LVUUID}}
	if _, err := m.direct(ctx, [][]string{{"lvchange", "-aey", g.lvs[0], v.Name()}}); err != nil {
		return err
	}
	wr, err := record.Store{Root: m.dir, Engine: blankRecord{volume: v}}.Open(ctx, activation.Owner{}, uuid, g.name, sharedVG)
	if err != nil {
		return err
	}
	(&registration.Guest{
		Version: registration.Version, ID: uuid, Definition: registration.NewDefinition(g.xml, m.san.Name(), time.Now()),
		HA: &registration.Policy{MaxRestarts: 5},
	}).Encode(wr.Sections)
	unhooked, err := fakevirt.New(fakevirt.Options{Name: m.san.Name(), Dir: m.dir, Launcher: m.qemus})
	if err != nil {
		return err
	}
	for _, other := range s.members {
		err = errors.Join(err, os.WriteFile(other.definition(g), g.xml, 0o600))
	}
	return errors.Join(err, wr.Save(ctx), unhooked.Start(ctx, g.name))
}

func (m *member) definition(g *guest) string { return m.path("etc/libvirt/qemu/" + g.name + ".xml") }

// blankRecord is a record.Engine that offers one active volume as a new record.
type blankRecord struct {
	record.Engine
	volume model.Volume
}

func (blankRecord) Inventory(context.Context, string) ([]model.Volume, error) { return nil, nil }
func (blankRecord) ManagedVolumes(context.Context) ([]model.Volume, error)    { return nil, nil }
func (blankRecord) ExtentSize(context.Context, string) (extent, free int64, _ error) {
	return record.InitialSize, 0, nil
}

func (b blankRecord) CreateComplete(context.Context, activation.Owner, string, int64, ...string) (model.Volume, error) {
	return b.volume, nil
}

func (s *site) close() error {
	err := s.stopDaemons()
	for _, m := range s.members {
		m.qemus.EndAll()
		err = errors.Join(err, m.tools.close())
	}
	return err
}
