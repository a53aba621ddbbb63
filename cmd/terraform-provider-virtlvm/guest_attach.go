package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
	"virtlvm/internal/base/wait"
)

// inUseError is the refusal to give a second guest a writable disk.
type inUseError struct{ volume, guest string }

func (e inUseError) Error() string {
	return fmt.Sprintf("%s is a writable disk of guest %s; remove it from that guest first", e.volume, e.guest)
}

// checkUnused refuses a volume that any guest but one writes to.
func checkUnused(v api.Volume, guest string) error {
	if others := without(v.Writers, []string{guest}); len(others) > 0 {
		return inUseError{v.Name, others[0]}
	}
	return nil
}

// beginRelease lets the guests of this run wait for a volume until the returned function is called.
func (c *cluster) beginRelease() (released func()) {
	c.releasing.Add(1)
	return sync.OnceFunc(func() { c.releasing.Add(-1) })
}

// attach waits for a volume that passes from another guest, because OpenTofu changes both at the same time.
func (u *updater) attach(ctx context.Context, id types.String) error {
	const patience = 5 * time.Second // until the other change has begun
	for began := time.Now(); u.driveOf(id).Target == ""; {
		mayBeReleased := u.releasing.Load() > 0 || time.Since(began) < patience
		err := u.attachUnused(ctx, id)
		if _, used := errors.AsType[inUseError](err); !used || !mayBeReleased || !wait.Sleep(ctx, time.Second) {
			return err
		}
	}
	return nil
}

func (u *updater) attachUnused(ctx context.Context, id types.String) error {
	u.attaching.Lock()
	defer u.attaching.Unlock()
	all, err := u.catalog(ctx)
	if err != nil {
		return err
	}
	v, err := u.describe(ctx, all.disk(id.ValueString()))
	if err != nil {
		return fmt.Errorf("cannot attach disk %s: %w", id.ValueString(), err)
	}
	if err := checkUnused(v, u.Name); err != nil {
		return err
	}
	if err := u.do(ctx, api.KindGuestAttach, api.AttachArgs{Guest: u.Name, Volume: v.Name, Persistent: true}); err != nil {
		return err
	}
	if u.driveOf(id).Target == "" {
		return fmt.Errorf("guest %s does not have %s after its attachment; see %s",
			u.Name, v.Name, api.Advise("virtlvm guest show %s", u.Name))
	}
	return nil
}
