package main

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
	"virtlvm/internal/base/wait"
)

func (k guests) create(ctx context.Context, c *cluster, m *guest) (err error) {
	requested := *m
	if m.Interfaces.IsUnknown() { // the configuration omits them
		requested.Interfaces = types.ListNull(nicType())
	}
	a := requested.createArgs()
	for _, source := range []*string{&a.Image, &a.CDROM} {
		if *source, err = c.resolve(ctx, *source); err != nil {
			return err
		}
	}
	uuid, err := c.create(ctx, newRequest(api.KindGuestCreate, a), "guest "+a.Name, func() (string, error) {
		g, err := c.namesake(ctx, a.Name)
		return g.UUID, err
	})
	if err != nil {
		return err
	}
	m.ID = types.StringValue(uuid)
	next := *m
	m.Disks, m.HA, m.Protect = mapOfDisks(nil), readHA(m.HA, nil), types.BoolValue(false)
	m.Placement = types.ObjectNull(placementType().AttrTypes)
	if err := k.update(ctx, c, m, next); err != nil {
		return incomplete{err}
	}
	return nil
}

// updater takes a guest from what the cluster reports to what is wanted. Each step does only what is missing.
type updater struct {
	*cluster
	observed
	reached *guest
	next    guest

	reseeded bool   // the guest has yet to read a new seed
	released func() // see beginRelease
}

func (guests) update(ctx context.Context, c *cluster, reached *guest, next guest) error {
	u := &updater{cluster: c, reached: reached, next: next}
	u.released = func() {}
	if len(leavingDisks(*reached, next)) > 0 {
		u.released = c.beginRelease()
		defer u.released()
	}
	if err := u.refresh(ctx); err != nil {
		return err
	}
	if err := u.identifyDisks(reached); err != nil {
		return err
	}
	u.next.DiskID = filled(next.DiskID, reached.DiskID.ValueString())
	u.next.DiskTarget = filled(next.DiskTarget, reached.DiskTarget.ValueString())
	u.next.DiskLV = filled(next.DiskLV, reached.DiskLV.ValueString())
	// The protection comes last, so that a guest whose creation has failed can be replaced.
	for _, step := range []func(context.Context) error{
		u.checkName, u.unprotect, u.stop, u.rename, u.set, u.removeDisks, u.changeDisks, u.changeMedium, u.reseed,
		u.setPlacement, u.setHA, u.start, u.protect, u.finish,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	*reached = u.next
	return nil
}

func (u *updater) refresh(ctx context.Context) (err error) {
	u.observed, err = u.observe(ctx, u.reached.ID.ValueString())
	return err
}

// do runs a command for the guest, and observes it again.
func (u *updater) do(ctx context.Context, kind string, args any) error {
	if err := u.run(ctx, kind, u.Name, args); err != nil {
		return err
	}
	return u.refresh(ctx)
}

// checkName keeps a guest from being stopped for a rename that would fail.
func (u *updater) checkName(ctx context.Context) error {
	name := u.next.Name.ValueString()
	if name == u.Name {
		return nil
	}
	other, err := u.namesake(ctx, name)
	if other.UUID != "" {
		return fmt.Errorf("another guest is named %s; choose another name", name)
	}
	return err
}

func (u *updater) unprotect(ctx context.Context) error {
	if !u.settings.Protected || u.next.Protect.ValueBool() {
		return nil
	}
	return u.do(ctx, api.KindGuestSet, api.GuestSetArgs{Guest: u.Name, Protect: new(false)})
}

func (u *updater) protect(ctx context.Context) error {
	if u.settings.Protected || !u.next.Protect.ValueBool() {
		return nil
	}
	return u.run(ctx, api.KindGuestSet, u.Name, api.GuestSetArgs{Guest: u.Name, Protect: new(true)})
}

func (u *updater) stop(ctx context.Context) error {
	renames := u.Name != u.next.Name.ValueString() && u.next.AllowReboot.ValueBool()
	if !u.running() || u.next.Running.ValueBool() && !renames {
		return nil
	}
	return u.do(ctx, api.KindGuestStop, api.StopArgs{Guest: u.Name})
}

func (u *updater) rename(ctx context.Context) error {
	if u.Name == u.next.Name.ValueString() {
		return nil
	}
	return u.do(ctx, api.KindGuestRename, api.GuestRenameArgs{Guest: u.Name, Name: u.next.Name.ValueString()})
}

// settingChanges returns the commands that give a guest the settings of next, and its interfaces with their addresses.
func settingChanges(prior, next guest, now api.GuestSettings, name string) (changes []api.GuestSetArgs, interfaces []nic) {
	a := next.sizeChanges(name, now)
	a.LimitChange = limitChange(prior, next, now)
	tags := elements[string](next.Tags)
	if !next.CPU.Equal(prior.CPU) {
		a.CPU = next.CPU.ValueString()
	}
	if next.Description.ValueString() != now.Description {
		a.Description = new(next.Description.ValueString())
	}
	a.AddTags, a.RemoveTags = without(tags, now.Tags), without(now.Tags, tags)
	if known(next.Interfaces) {
		interfaces, changes = changeInterfaces(elements[nic](prior.Interfaces), elements[nic](next.Interfaces), now.Interfaces, &a)
	}
	if !reflect.DeepEqual(a, api.GuestSetArgs{Guest: name}) {
		changes = slices.Insert(changes, 0, a)
	}
	return changes, interfaces
}

func without(all, others []string) (rest []string) {
	for _, s := range all {
		if !slices.Contains(others, s) {
			rest = append(rest, s)
		}
	}
	return rest
}

func (u *updater) set(ctx context.Context) error {
	changes, interfaces := settingChanges(*u.reached, u.next, u.settings, u.Name)
	if u.next.AllowReboot.ValueBool() { // nothing stays pending
		outer := ctx
		ctx = api.WithWarnings(ctx, func(w api.Warning) {
			if w.Code != api.WarnPending {
				api.Warn(outer, w.Code, w.Host, "%s", w.Message)
			}
		})
	}
	for _, a := range changes {
		if err := u.do(ctx, api.KindGuestSet, a); err != nil {
			return err
		}
	}
	u.next.Interfaces = readInterfaces(interfaces, u.settings.Interfaces)
	return nil
}

func (u *updater) setHA(ctx context.Context) error {
	switch present := (guest{HA: readHA(u.next.HA, u.next.policyIn(u.observed))}); {
	case u.next.HA.Equal(present.HA):
		return nil
	case u.next.HA.IsNull():
		return u.do(ctx, api.KindHADisable, api.RegisterArgs{Guest: u.Name})
	case !u.Registered:
		if err := u.do(ctx, api.KindGuestRegister, api.RegisterArgs{Guest: u.Name}); err != nil {
			return err
		}
	}
	return u.do(ctx, api.KindHAEnable, u.next.haArgs(u.Name))
}

func (u *updater) start(ctx context.Context) error {
	switch {
	case !u.next.Running.ValueBool():
		return nil
	case !u.running():
		return u.do(ctx, api.KindGuestStart, api.StartArgs{Guest: u.Name})
	case !u.next.AllowReboot.ValueBool():
		return nil
	case u.reseeded, len(u.settings.Pending) > 0 && u.asksForReboot():
		return u.do(ctx, api.KindGuestReboot, api.StopArgs{Guest: u.Name})
	}
	return nil
}

// asksForReboot keeps a change of tags, for example, from applying what somebody else has left pending.
func (u *updater) asksForReboot() bool {
	prior, next := u.reached, u.next
	pending := pendingKinds(u.settings)
	awaitsSize := next.resizes(*prior) && slices.Contains(pending, api.PendingSize)
	awaitsInterface := !next.Interfaces.Equal(prior.Interfaces) && slices.Contains(pending, api.PendingInterface)
	return !prior.AllowReboot.ValueBool() || awaitsSize || awaitsInterface || !next.CPU.Equal(prior.CPU)
}

// pendingKinds returns the kinds of the pending changes. Release 0.6.0 only describes them, but its wording no longer changes.
func pendingKinds(settings api.GuestSettings) (kinds []string) {
	if len(settings.PendingKinds) > 0 {
		return settings.PendingKinds
	}
	for _, change := range settings.Pending {
		what, _, _ := strings.Cut(change, ":")
		switch {
		case strings.Contains(what, "CPUs"), strings.Contains(what, "memory"):
			kinds = append(kinds, api.PendingSize)
		case strings.HasPrefix(what, "interface "):
			kinds = append(kinds, api.PendingInterface)
		default:
			kinds = append(kinds, api.PendingOther)
		}
	}
	return kinds
}

// finish fills in what the plan has left unknown.
func (u *updater) finish(ctx context.Context) error {
	m := &u.next
	if m.CPUs.IsUnknown() {
		m.CPUs = types.Int64Value(int64(u.settings.CPUs))
	}
	if m.Memory.IsUnknown() {
		m.Memory = sizeText(m.Memory, u.settings.Memory, 0)
	}
	if m.DiskSize.IsUnknown() {
		m.DiskSize = sizeText(m.DiskSize, u.drive(m.DiskTarget).Size, 0)
	}
	if !m.Addresses.IsUnknown() {
		return nil
	}
	timeout := time.Duration(m.AddressTimeout.ValueInt64()) * time.Second
	for began := time.Now(); timeout > 0 && u.lacksAddresses(); {
		if time.Since(began) > timeout || !wait.Sleep(ctx, 2*time.Second) {
			api.Warn(ctx, api.WarnOther, "", "guest %s has no known address yet; a later run finds it", u.Name)
			break
		}
		u.addresses = u.addressesOf(ctx, u.Name)
	}
	m.Addresses = listOf(types.StringType, u.ownAddresses())
	return nil
}
