package rig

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
	"virtlvm/test/cluster"
	"virtlvm/test/san"
)

// The name of a LUN that belongs to no VG, and the size of each LUN.
const (
	SpareLUN = "spare"
	LUNSize  = 64 << 30
)

// array simulates the LUNs below the SAN. At first, there is SpareLUN and one that is named after each VG. It has no
// allocator: all volumes of a VG count as being on a LUN that is added to it.
type array struct {
	mu      sync.Mutex
	luns    map[string]*ArrayLUN // by WWID
	Global  string               // the VG with the global lock
	Version string               // of LVM; 2.03.31 by default
	Removal []string             // the last vgremove
}

// ArrayLUN is a LUN of the fake array.
type ArrayLUN struct {
	PV        lun.PV
	Size      int64
	leases    bool
	Residents []string // LV UUIDs
	// These name a host: one to which the LUN is not mapped, one that keeps its first size, and one whose LVM ignores it.
	Unmapped, Stale, Filtered string
}

// Edit gives access to a LUN.
func (a *array) Edit(wwid string, change func(*ArrayLUN)) {
	defer a.lock()()
	change(a.luns[wwid])
}

func (a *array) lock() (unlock func()) {
	if a.mu.Lock(); a.luns == nil {
		a.Global, a.luns = "vg_san", map[string]*ArrayLUN{SpareLUN: {Size: LUNSize}}
		for _, vg := range []string{"vg_san", "vg_two"} {
			a.luns[vg] = &ArrayLUN{PV: lun.PV{UUID: "pv-" + vg, VG: vg, Attr: "a--", Size: LUNSize}, Size: LUNSize, leases: true}
		}
	}
	return a.mu.Unlock
}

// arrayPort is deps.LUNs on a host, where a LUN is /dev/HOST/WWID.
type arrayPort struct {
	*array
	h    *cluster.Host
	c    *cluster.Cluster
	kill *Killer
}

func (p arrayPort) device(wwid string) (d lun.Device) {
	if l := p.luns[wwid]; l != nil && l.Unmapped != p.h.Name {
		if d = (lun.Device{Path: path.Join("/dev", p.h.Name, wwid), WWID: wwid, Size: l.Size}); l.Stale == p.h.Name {
			d.Size = LUNSize
		}
	}
	return d
}

func (p arrayPort) PVs(context.Context) (all []lun.PV, _ error) {
	defer p.lock()()
	for _, wwid := range cluster.SortedKeys(p.luns) {
		pv := p.luns[wwid].PV
		if p.luns[wwid].Filtered != p.h.Name {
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
	return p.residents(cmp.Or(p.luns[pv.Device.WWID], &ArrayLUN{})), nil
}

func (p arrayPort) residents(l *ArrayLUN) (names []string) {
	if l.leases {
		names = append(names, lun.LeaseVolume)
	}
	all, _ := p.c.SAN.Volumes()
	for _, v := range all {
		if v.VG == l.PV.VG && slices.Contains(l.Residents, v.LVUUID) {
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
	if p.luns[path.Base(devices[0])].PV.UUID != "" {
		return api.NewError(api.KindInUse, "it has a signature")
	}
	return nil
}

func (arrayPort) Resize(context.Context, lun.Device) error { return nil }
func (arrayPort) Admit(context.Context, lun.Device) error  { return nil }
func (arrayPort) Dismiss(context.Context, string) error    { return nil }

func (arrayPort) Ignored(context.Context) (lun.Ignored, error) { return lun.Ignored{}, nil }

func (p arrayPort) LVMVersion(context.Context) (string, error) {
	return cmp.Or(p.Version, "2.03.31"), nil
}

func (p arrayPort) GlobalLock(context.Context) (string, error) {
	defer p.lock()()
	return p.Global, nil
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
			p.Global = map[string]string{"--gl-enable": last}[argv[1]]
			return nil
		}
		if p.Global == "" {
			return errors.New("global lock failed")
		}
		if argv[0] == "vgremove" {
			p.Removal = argv
			return p.removeVG(last)
		}
		return p.change(p.luns[strings.TrimPrefix(last, "/dev/"+p.h.Name+"/")], argv[len(argv)-2], argv)
	})
}

func (p arrayPort) removeVG(vg string) error {
	if err := p.h.LVM.RemoveVG(vg); err != nil {
		return err
	}
	if p.Global == vg {
		p.Global = ""
	}
	for _, l := range p.luns {
		if l.PV.VG == vg {
			l.PV.VG, l.leases = "", false
		}
	}
	return nil
}

// change runs a program whose last arguments are value and the LUN.
func (p arrayPort) change(l *ArrayLUN, value string, argv []string) error {
	switch program := argv[0]; {
	case program == "pvcreate" && l.PV.UUID == "":
		l.PV = lun.PV{UUID: argv[2], Attr: "a--", Size: l.Size}
	case program == "pvremove" && l.PV.VG == "":
		l.PV = lun.PV{}
	case program == "pvchange":
		l.PV.Attr = map[string]string{"y": "a--", "n": "u--"}[value]
	case program == "pvresize":
		defer func() { l.PV.Size = l.Size }()
		return p.c.SAN.ResizeVG(l.PV.VG, l.Size-l.PV.Size)
	case program == "vgcreate":
		l.PV.VG, l.leases = value, true
		return p.c.SAN.AddVG(san.VGSpec{Name: value})
	case program == "vgextend":
		all, err := p.c.SAN.Volumes()
		for _, v := range all {
			l.Residents = append(l.Residents, v.LVUUID)
		}
		l.PV.VG = value
		return cmp.Or(err, p.c.SAN.ResizeVG(value, l.PV.Size))
	case program == "vgreduce" && len(p.residents(l)) == 0:
		l.PV.VG, l.Residents = "", nil
		return p.c.SAN.ResizeVG(value, -l.PV.Size)
	case program == "pvmove" && p.h.LVM.LockMode(path.Dir(value), path.Base(value)) == "ex":
		v, err := p.c.SAN.Volume(path.Dir(value), path.Base(value))
		l.Residents = slices.DeleteFunc(l.Residents, func(uuid string) bool { return uuid == v.LVUUID })
		return err
	default:
		return fmt.Errorf("LVM refuses %q", argv)
	}
	return nil
}

// Arguments that add the spare LUN to vg_san, and that create vg_new on it.
var (
	ExtendSAN = api.VGDeviceArgs{VG: "vg_san", Device: SpareLUN}
	CreateNew = api.VGDeviceArgs{VG: "vg_new", Device: SpareLUN}
)

// LUN returns the current state of a LUN.
func (r *Rig) LUN(wwid string) (l ArrayLUN) {
	r.Array.Edit(wwid, func(found *ArrayLUN) { l = *found })
	return l
}

// StorageStory runs every command type for VGs, in a new one.
func (r *Rig) StorageStory(run func(kind string, args any)) {
	second := api.VGDeviceArgs{VG: "vg_new", Device: "second"}
	r.Array.Edit(SpareLUN, func(*ArrayLUN) { r.Array.luns[second.Device] = &ArrayLUN{Size: LUNSize} })
	run(api.KindVGCreate, CreateNew)
	r.AddVolume("vg_new", "p", Size)
	r.AddVolume("vg_new", "q", Size)
	run(api.KindVGExtend, second)
	r.Array.Edit(SpareLUN, func(l *ArrayLUN) { l.Size *= 2 })
	run(api.KindVGGrow, api.VGArgs{VG: "vg_new"})
	run(api.KindVolumePVMove, api.PVMoveArgs{Volume: "vg_new/p", PV: r.LUN(second.Device).PV.UUID})
	run(api.KindVGReduce, second)
	run(api.KindVolumeRelocate, api.RelocateArgs{Volume: "vg_new/p", FromVG: "vg_new", ToVG: "vg_two"})
	run(api.KindVGEvacuate, api.VGEvacuateArgs{VG: "vg_new", ToVG: "vg_two"})
	run(api.KindVGRemove, api.VGArgs{VG: "vg_new"})
}
