package guest

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/profile"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
)

// checkOtherGuests refuses a disk of another guest, unless the request allows that. The locks would keep one of the two from starting.
func (k guestAttach) checkOtherGuests(ctx context.Context, p attachPlan, v storage.Volume) error {
	if p.ReadOnly && v.Immutable() {
		return nil
	}
	tolerate.Warn(ctx, "check that no other guest has "+v.Name(), v.Incomplete)

	use, remedy := p.rivalUse(v)
	if use == "" && !p.ReadOnly {
		use, remedy = k.useOnDownHost(ctx, p)
	}
	if use == "" {
		return nil
	}
	if !p.AllowInUse {
		return refuse.InUse("%s %s; %s, or specify --allow-in-use if the two guests never run at the same time", v.Name(), use, remedy)
	}
	api.Warn(ctx, api.WarnProtection, "", "%s %s; only one of that guest and %s can run at a time", v.Name(), use, p.Guest)
	return nil
}

// rivalUse completes the sentence "VOLUME ..." if another guest has it as a disk, and one of the two would write to it.
func (p attachPlan) rivalUse(v storage.Volume) (use string, remedy api.Text) {
	u, found := v.Rival(p.UUID, p.ReadOnly)
	if !found {
		return "", api.Text{}
	}
	return storage.Describe(u), api.Textf("first run %s", api.Advise("virtlvm guest detach %s %s", u.Guest, u.Target))
}

// useOnDownHost is rivalUse for the unregistered guests that the hosts which are down have reported.
func (k guestAttach) useOnDownHost(ctx context.Context, p attachPlan) (use string, remedy api.Text) {
	users, err := profile.In(k.Dirs.State).Users()
	tolerate.Warn(ctx, "check the guests of the hosts that are down", err)
	for _, u := range users[p.Volume] {
		if u.UUID == p.UUID || k.Registry.Registered(u.UUID) {
			continue
		}
		_, down, err := k.Engine.Membership(ctx)
		tolerate.Warn(ctx, "determine which hosts are down", err)
		if slices.Contains(down, u.Host) {
			return fmt.Sprintf("is used by guest %s on %s, which is down", u.Name, u.Host), api.Textf("wait for that host")
		}
	}
	return "", api.Text{}
}
