// Package growth extends volumes that are in use, also during a live migration. Package thin decides when and how far.
package growth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lvm"
)

// Extender extends held volumes. It bypasses the VG queues, because a guest pauses if it has to wait. That is safe
// because an extension changes no lock, and an absolute size makes it idempotent.
type Extender struct {
	*env.Env
	Holds    *hold.Table
	Executor *executor.Executor
	Remote   *executor.Remote
	Scope    *locking.Scope
	Catalog  *inventory.Catalog
	LVM      env.LVM
	Guests   env.Guests

	busy   sync.Map // volume ID to a channel that is closed when its extension ends
	hung   sync.Map // volume ID to the error of a command that is still running after its timeout
	failed sync.Map // IDs of the volumes whose last lvextend failed

	devices atomic.Pointer[map[string]lvm.Device] // the last listing
}

// lock admits one extension of a volume at a time.
func (x *Extender) lock(ctx context.Context, v model.Volume) (unlock func(), err error) {
	done := make(chan struct{})
	for {
		other, busy := x.busy.LoadOrStore(v.ID, done)
		if !busy {
			break
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, api.NewError(api.KindBusy, v.Name()+" is being extended; try again")
		}
	}
	unlock = func() {
		x.busy.Delete(v.ID)
		close(done)
	}
	if err, hung := x.hung.Load(v.ID); hung {
		unlock()
		return nil, api.NewError(api.KindStuck, fmt.Sprint(err))
	}
	return unlock, nil
}

// Writable returns the volumes that this host holds for writing.
func (x *Extender) Writable() (all []model.Volume) {
	inScope := x.Settings().Scope
	for h := range x.Holds.All() {
		if writes(h) && inScope(h.VG()) {
			all = append(all, h.Target())
		}
	}
	return all
}

func writes(h model.Hold) bool { return h.Mode == model.ModeEX && h.Phase != model.PhaseEnding }

var errInactive = errors.New("the volume is not active")

// Size returns the size of a volume's local device. It also verifies the name, by which LVM is addressed.
func (x *Extender) Size(v model.Volume) (int64, error) {
	// Each guest is polled, so a listing of all devices every time would grow with the square of their number.
	if listed := x.devices.Load(); listed != nil {
		if d := (*listed)[v.ID.DMUUID()]; d.Name == lvm.MapperName(v.VG, v.LV) {
			if size, err := x.LVM.DeviceSize(d); err == nil {
				return size, nil
			}
		}
	}
	devices, err := x.LVM.Devices()
	x.devices.Store(&devices)
	switch d, active := devices[v.ID.DMUUID()]; {
	case err != nil:
		return 0, err
	case !active:
		return 0, api.WrapError(api.KindBusy, v.Name()+" is not active on "+x.Host, errInactive)
	case d.Name != lvm.MapperName(v.VG, v.LV):
		return 0, fmt.Errorf("%s was renamed while it is in use; restore its name", v.Name())
	default:
		return x.LVM.DeviceSize(d)
	}
}

// Describe reads the current metadata of a volume. Its lvs does not wait for one that is already running.
func (x *Extender) Describe(ctx context.Context, v model.Volume) (model.Volume, error) {
	if listing := x.Catalog.ListWithoutLVM(ctx, v.VG); listing != nil && listing.ByName[v.LV].ID == v.ID {
		return listing.ByName[v.LV], nil
	}
	all, _, _, err := x.LVM.Inventory(ctx, v.VG)
	if i := slices.IndexFunc(all, func(o model.Volume) bool { return o.ID == v.ID }); i >= 0 {
		return all[i], err
	}
	return v, cmp.Or(err, fmt.Errorf("LVM does not list volume %s", v.Name()))
}

// Extend grows a volume to size bytes, or as far as its VG allows, and returns the size of the device. An error of
// kind busy is transient. After ErrDestination, the volume can grow only once the migration has ended.
func (x *Extender) Extend(ctx context.Context, v model.Volume, size int64) (int64, error) {
	unlock, err := x.lock(ctx, v)
	if err != nil {
		return 0, err
	}
	defer unlock()
	holds := x.Holds.HoldsOf(v.ID)
	if !slices.ContainsFunc(holds, writes) {
		return 0, api.NewError(api.KindBusy, v.Name()+" is not held for writing on "+x.Host)
	}
	if err := x.Scope.CheckMutable(v.VG); err != nil {
		return 0, err
	}
	ctx = executor.WithCause(ctx, &executor.Cause{Text: "extension for " + holds[0].Subject()})
	if i := slices.IndexFunc(holds, func(h model.Hold) bool { return h.Phase == model.PhaseLent }); i >= 0 {
		return x.extendMigrating(ctx, holds[i], size)
	}
	return x.extendHere(ctx, v, size)
}

// extendHere normally runs nothing but lvextend. After a failure it reads the metadata first, so that retries on a
// full VG do not flood the journal.
func (x *Extender) extendHere(ctx context.Context, v model.Volume, size int64) (int64, error) {
	before, err := x.Size(v)
	if err != nil || before >= size {
		return before, err
	}
	if _, failed := x.failed.Load(v.ID); !failed {
		after, err := x.run(ctx, "extend", lvm.ExtendCmd(v.Name(), size), v, size)
		if _, hung := x.hung.Load(v.ID); err == nil || hung {
			return after, err
		}
	}
	switch now, err := x.Describe(ctx, v); {
	case err != nil:
		return 0, err
	case now.Size > before: // an interrupted extension, or that of a migration's destination
		return x.run(ctx, "refresh", lvm.RefreshCmd(v.Name()), v, now.Size)
	case now.Pool != "": // allocated from a thin pool
	case now.VGFree == 0:
		return 0, fmt.Errorf("volume group %s is full; %s", v.VG, capacity.Remedy(v.VG))
	default:
		size = min(size, now.Size+now.VGFree)
	}
	return x.run(ctx, "extend", lvm.ExtendCmd(v.Name(), size), v, size)
}

// run journals and runs a command, and verifies that the device has at least size bytes.
func (x *Extender) run(ctx context.Context, kind string, cmd run.Cmd, v model.Volume, size int64) (int64, error) {
	ctx = context.WithoutCancel(ctx) // an interrupted command could leave the device suspended
	e, err := x.Executor.Begin(ctx, kind, cmd, []model.Volume{v}, journal.HoldChange{}, executor.BestEffort)
	if err != nil {
		return 0, err
	}
	if timeout, ok := errors.AsType[*run.TimeoutError](e.Err); ok {
		x.hung.Store(v.ID, timeout)
		go func() {
			<-timeout.Done
			x.hung.Delete(v.ID)
		}()
	}
	after, err := x.Size(v)
	done := after >= size && !e.TimedOut()
	x.Executor.Finish(ctx, e, done, fmt.Sprintf("%s has %d bytes", v.Name(), after))
	if !done {
		x.failed.Store(v.ID, true)
		return 0, cmp.Or(e.Err, err, errors.New("LVM reported success, but the device did not grow"))
	}
	x.failed.Delete(v.ID)
	return after, nil
}
