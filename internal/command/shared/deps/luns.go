package deps

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/san/lun"
)

// LUNs is lun.Host.
type LUNs interface {
	PVs(ctx context.Context) ([]lun.PV, error)
	Residents(ctx context.Context, pv lun.PV) ([]string, error)
	Find(ctx context.Context, device string) (lun.Device, error)
	Resize(ctx context.Context, d lun.Device) error
	RequireBlank(ctx context.Context, devices []string, forLeases bool) error
	Ignored(ctx context.Context) (lun.Ignored, error)
	Admit(ctx context.Context, d lun.Device) error
	Dismiss(ctx context.Context, pvUUID string) error
	GlobalLock(ctx context.Context) (vg string, err error)
	LVMVersion(ctx context.Context) (string, error)
	Run(ctx context.Context, argv ...string) error
}

// Lockspaces is the part of activation.Lockspaces that commands use.
type Lockspaces interface {
	Join(ctx context.Context, vg string) error
	Leave(ctx context.Context, vg string) error
	Survey(ctx context.Context)
}

// ChangeStorage runs a program that changes the storage. It retries while another host has a lock, or udev has not
// created the lease volume's link.
func (d Deps) ChangeStorage(ctx context.Context, argv ...string) error {
	defer view.Refresh(ctx)
	return Retry(ctx, 10, func() error { return d.LUNs.Run(ctx, argv...) }, "held by other host", "init failed")
}

// Retry repeats an attempt, a second apart, while its error contains one of some texts.
func Retry(ctx context.Context, attempts int, try func() error, texts ...string) error {
	for {
		err := try()
		if attempts--; err == nil || attempts == 0 || !slices.ContainsFunc(texts, func(t string) bool { return strings.Contains(err.Error(), t) }) {
			return err
		}
		if !wait.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
}

// CheckAllFollow verifies that every live host of one VG also has another, and answers.
func (d Deps) CheckAllFollow(ctx context.Context, from, to string) error {
	hosts, err := d.HostsIncluding(ctx, from, to)
	var problems []string
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		in := func(vg string) bool { h, joined := hosts[host][vg]; return joined && h.State != model.HostDead }
		if in(from) && !in(to) {
			problems = append(problems, fmt.Sprintf("%s uses %s but has not joined %s, so it could no longer run the guests; run %s",
				host, from, to, api.AdviseOn(host, "virtlvm setup --vg %s", to)))
			continue
		}
		if in(from) && host != d.Host {
			if err := api.CallHello.Send(ctx, d.Peers, host, api.None{}); err != nil {
				problems = append(problems, fmt.Sprintf("%s: %v", host, err))
			}
		}
	}
	if len(problems) > 0 {
		return InUse("%s", strings.Join(problems, "; also, "))
	}
	return err
}

// CheckAllLUNs refuses a VG that lacks a LUN on this host, where its metadata cannot be changed.
func (d Deps) CheckAllLUNs(ctx context.Context, vg string) error {
	groups, err := d.Engine.Groups(view.New(ctx))
	if err != nil {
		return err
	}
	for _, g := range groups {
		if g.Name == vg && g.MissingPVs > 0 {
			return InUse("a LUN of volume group %s is missing on %s; see 'virtlvm status' there", vg, d.Host)
		}
	}
	return nil
}

// FindPV finds a physical volume of this host by its UUID.
func (d Deps) FindPV(ctx context.Context, uuid string) (lun.PV, error) {
	all, err := d.LUNs.PVs(ctx)
	if i := slices.IndexFunc(all, func(pv lun.PV) bool { return pv.UUID == uuid && pv.Device.Path != "" }); i >= 0 {
		return all[i], nil
	}
	return lun.PV{}, cmp.Or(err, error(ErrNoPV))
}

// ErrNoPV means that this host's LVM does not see a physical volume.
var ErrNoPV = api.NewError(api.KindBadRequest, "LVM does not see the physical volume; check the LUN's paths, and the filter in lvm.conf")

// PVMoveObstacle returns why pvmove cannot move a volume, or would harm its guest.
func PVMoveObstacle(v storage.Volume) error {
	for _, u := range v.Uses {
		switch {
		case u.Saved:
			return SavedImage(u.Guest, u.Host, v.Name())
		case !u.Running:
		case u.Role != string(model.RoleWritable) || u.Part == api.PartBacking:
			return InUse("guest %s has a shared lock on %s, but pvmove needs an exclusive one", u.Guest, v.Name())
		case v.Thin():
			return InUse("guest %s would pause, because %s cannot grow while pvmove moves it", u.Guest, v.Name())
		}
	}
	return nil
}
