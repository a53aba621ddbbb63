package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/san/lun"
	"virtlvm/test/san"
)

const (
	spareLUN = "spare"
	lunSize  = 64 << 30
)

// array simulates the LUNs below the SAN. At first, there is spareLUN and one that is named after each VG. It has no
// allocator: all volumes of a VG count as being on a LUN that is added to it.
type array struct {
	mu      sync.Mutex
	luns    map[string]*arrayLUN // by WWID
	global  string               // the VG with the global lock
	version string               // of LVM; 2.03.31 by default
	removal []string             // the last vgremove
}

type arrayLUN struct {
	pv        lun.PV
	size      int64
	leases    bool
	residents []string // LV UUIDs
	// These name a host: one to which the LUN is not mapped, one that keeps its first size, and one whose LVM ignores it.
	unmapped, stale, filtered string
}

// edit gives access to a LUN.
func (a *array) edit(wwid string, change func(*arrayLUN)) {
	defer a.lock()()
	change(a.luns[wwid])
}

func (a *array) lock() (unlock func()) {
	if a.mu.Lock(); a.luns == nil {
		a.global, a.luns = "vg_san", map[string]*arrayLUN{spareLUN: {size: lunSize}}
		for _, vg := range []string{"vg_san", "vg_two"} {
			a.luns[vg] = &arrayLUN{pv: lun.PV{UUID: "pv-" + vg, VG: vg, Attr: "a--", Size: lunSize}, size: lunSize, leases: true}
		}
	}
	return a.mu.Unlock
}

// arrayPort is deps.LUNs on a host, where a LUN is /dev/HOST/WWID.
type arrayPort struct {
	*array
	h    *Host
	c    *Cluster
	kill *killer
}

func (p arrayPort) device(wwid string) (d lun.Device) {
	if l := p.luns[wwid]; l != nil && l.unmapped != p.h.Name {
		if d = (lun.Device{Path: path.Join("/dev", p.h.Name, wwid), WWID: wwid, Size: l.size}); l.stale == p.h.Name {
			d.Size = lunSize
		}
	}
	return d
}

func (p arrayPort) PVs(context.Context) (all []lun.PV, _ error) {
	defer p.lock()()
	for _, wwid := range sortedKeys(p.luns) {
		pv := p.luns[wwid].pv
		if p.luns[wwid].filtered != p.h.Name {
			pv.Device = p.device(wwid)
		}
		if pv.Name = pv.Device.Path; pv.UUID != "" {
			all = append(all, pv)
		}
	}
	return all, nil
}

func (p arrayPort) Residents(_ context.Context, pv lun.PV) ([]string, error) {
	defer p.lock()()
	return p.residents(cmp.Or(p.luns[pv.Device.WWID], &arrayLUN{})), nil
}

func (p arrayPort) residents(l *arrayLUN) (names []string) {
	if l.leases {
		names = append(names, lun.LeaseVolume)
	}
	all, _ := p.c.SAN.Volumes()
	for _, v := range all {
		if v.VG == l.pv.VG && slices.Contains(l.residents, v.LVUUID) {
			names = append(names, v.Name)
		}
	}
	return names
}

func (p arrayPort) Find(_ context.Context, device string) (lun.Device, error) {
	defer p.lock()()
	if d := p.device(strings.TrimPrefix(device, "/dev/"+p.h.Name+"/")); d.Path != "" {
		return d, nil
	}
	return lun.Device{}, api.NewError(api.KindBadRequest, "there is no block device "+device)
}

func (p arrayPort) RequireBlank(_ context.Context, devices []string, _ bool) error {
	defer p.lock()()
	if p.luns[path.Base(devices[0])].pv.UUID != "" {
		return api.NewError(api.KindInUse, "it has a signature")
	}
	return nil
}

func (arrayPort) Resize(context.Context, lun.Device) error { return nil }
func (arrayPort) Admit(context.Context, lun.Device) error  { return nil }
func (arrayPort) Dismiss(context.Context, string) error    { return nil }

func (p arrayPort) LVMVersion(context.Context) (string, error) {
	return cmp.Or(p.version, "2.03.31"), nil
}

func (p arrayPort) GlobalLock(context.Context) (string, error) {
	defer p.lock()()
	return p.global, nil
}

func (p arrayPort) Run(_ context.Context, argv ...string) error {
	return guardedErr(p.kill, argv[0], func() error {
		if argv[0] == "vgchange" {
			_, err := p.h.Run(argv...)
			return err
		}
		defer p.lock()()
		last := argv[len(argv)-1]
		if argv[0] == "lvmlockctl" {
			p.global = map[string]string{"--gl-enable": last}[argv[1]]
			return nil
		}
		if p.global == "" {
			return errors.New("global lock failed")
		}
		if argv[0] == "vgremove" {
			p.removal = argv
			return p.removeVG(last)
		}
		return p.change(p.luns[strings.TrimPrefix(last, "/dev/"+p.h.Name+"/")], argv[len(argv)-2], argv)
	})
}

func (p arrayPort) removeVG(vg string) error {
	if err := p.h.LVM.RemoveVG(vg); err != nil {
		return err
	}
	if p.global == vg {
		p.global = ""
	}
	for _, l := range p.luns {
		if l.pv.VG == vg {
			l.pv.VG, l.leases = "", false
		}
	}
	return nil
}

// change runs a program whose last arguments are value and the LUN.
func (p arrayPort) change(l *arrayLUN, value string, argv []string) error {
	switch program := argv[0]; {
	case program == "pvcreate" && l.pv.UUID == "":
		l.pv = lun.PV{UUID: argv[2], Attr: "a--", Size: l.size}
	case program == "pvremove" && l.pv.VG == "":
		l.pv = lun.PV{}
	case program == "pvchange":
		l.pv.Attr = map[string]string{"y": "a--", "n": "u--"}[value]
	case program == "pvresize":
		defer func() { l.pv.Size = l.size }()
		return p.c.SAN.ResizeVG(l.pv.VG, l.size-l.pv.Size)
	case program == "vgcreate":
		l.pv.VG, l.leases = value, true
		return p.c.SAN.AddVG(san.VGSpec{Name: value})
	case program == "vgextend":
		all, err := p.c.SAN.Volumes()
		for _, v := range all {
			l.residents = append(l.residents, v.LVUUID)
		}
		l.pv.VG = value
		return cmp.Or(err, p.c.SAN.ResizeVG(value, l.pv.Size))
	case program == "vgreduce" && len(p.residents(l)) == 0:
		l.pv.VG, l.residents = "", nil
		return p.c.SAN.ResizeVG(value, -l.pv.Size)
	case program == "pvmove" && p.h.LVM.LockMode(path.Dir(value), path.Base(value)) == "ex":
		v, err := p.c.SAN.Volume(path.Dir(value), path.Base(value))
		l.residents = slices.DeleteFunc(l.residents, func(uuid string) bool { return uuid == v.LVUUID })
		return err
	default:
		return fmt.Errorf("LVM refuses %q", argv)
	}
	return nil
}

var (
	extendSAN = api.VGDeviceArgs{VG: "vg_san", Device: spareLUN}
	createNew = api.VGDeviceArgs{VG: "vg_new", Device: spareLUN}
)

func (r *rig) lun(wwid string) (l arrayLUN) {
	r.array.edit(wwid, func(found *arrayLUN) { l = *found })
	return l
}

// storageStory runs every command type for VGs, in a new one.
func (r *rig) storageStory(run func(kind string, args any)) {
	second := api.VGDeviceArgs{VG: "vg_new", Device: "second"}
	r.array.edit(spareLUN, func(*arrayLUN) { r.array.luns[second.Device] = &arrayLUN{size: lunSize} })
	run(api.KindVGCreate, createNew)
	r.volume("vg_new", "p", rigSize)
	r.volume("vg_new", "q", rigSize)
	run(api.KindVGExtend, second)
	r.array.edit(spareLUN, func(l *arrayLUN) { l.size *= 2 })
	run(api.KindVGGrow, api.VGArgs{VG: "vg_new"})
	run(api.KindVolumePVMove, api.PVMoveArgs{Volume: "vg_new/p", PV: r.lun(second.Device).pv.UUID})
	run(api.KindVGReduce, second)
	run(api.KindVolumeRelocate, api.RelocateArgs{Volume: "vg_new/p", FromVG: "vg_new", ToVG: "vg_two"})
	run(api.KindVGEvacuate, api.VGEvacuateArgs{VG: "vg_new", ToVG: "vg_two"})
	run(api.KindVGRemove, api.VGArgs{VG: "vg_new"})
}
