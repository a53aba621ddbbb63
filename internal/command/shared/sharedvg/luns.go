package sharedvg

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/san/lun"
)

// ChangeStorage runs a program that changes the storage. It retries while another host has a lock, or udev has not
// created the lease volume's link.
func (g Groups) ChangeStorage(ctx context.Context, argv ...string) error {
	defer view.Refresh(ctx)
	return Retry(ctx, 10, func() error { return g.LUNs.Run(ctx, argv...) }, "held by other host", "init failed")
}

// Retry repeats an attempt, a second apart, while its error contains one of some texts.
func Retry(ctx context.Context, attempts int, try func() error, texts ...string) error {
	for attempt := 1; ; attempt++ {
		err := try()
		if err == nil || attempt == attempts {
			return err
		}
		isTransient := slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(err.Error(), text) })
		if !isTransient {
			return err
		}
		if !wait.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
}

// CheckAllLUNs refuses a VG that lacks a LUN on this host, where its metadata cannot be changed.
func (g Groups) CheckAllLUNs(ctx context.Context, vg string) error {
	groups, err := g.Engine.Groups(view.New(ctx))
	if err != nil {
		return err
	}
	for _, group := range groups {
		if group.Name == vg && group.MissingPVs > 0 {
			return refuse.InUse("a LUN of volume group %s is missing on %s; see %s there", vg, g.Host, api.Advise("virtlvm status"))
		}
	}
	return nil
}

// FindPV finds a physical volume of this host by its UUID.
func (g Groups) FindPV(ctx context.Context, uuid string) (lun.PV, error) {
	all, err := g.LUNs.PVs(ctx)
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
			return refuse.SavedImage(u.Guest, u.Host, v.Name())
		case !u.Running:
		case u.Role != string(model.RoleWritable) || u.Part == api.PartBacking:
			return refuse.InUse("guest %s has a shared lock on %s, but pvmove needs an exclusive one", u.Guest, v.Name())
		case v.Thin():
			return refuse.InUse("guest %s would pause, because %s cannot grow while pvmove moves it", u.Guest, v.Name())
		}
	}
	return nil
}
