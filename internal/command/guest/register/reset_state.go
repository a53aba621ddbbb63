package register

import (
	"context"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// reset is guest.reset-state.
type reset struct{ membership.Base }

func (k reset) Place(ctx context.Context, a api.ResetStateArgs) (string, error) {
	return k.HostOf(ctx, a.Guest)
}

func (k reset) Plan(ctx context.Context, a api.ResetStateArgs) (command.Plan, error) {
	if !a.NVRAM && !a.TPM {
		return command.Plan{}, deps.BadRequest("select the state of guest %s to reset with --nvram, --tpm or both", a.Guest)
	}
	if e, err := k.FindRegistered(ctx, a.Guest); err == nil {
		if e.Err != nil {
			return command.Plan{}, e.Err
		}
		if err := k.Registry.Refresh(ctx, e.UUID); err != nil {
			return command.Plan{}, err
		}
	}
	dom, _, err := k.Local().Find(a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	p := membership.Plan{Guest: dom.Name, UUID: dom.UUID}
	if _, _, err = k.checkStopped(ctx, p); err == nil {
		p.State, err = k.selected(dom, a)
	}
	if err != nil {
		return command.Plan{}, api.Errorf(api.KindOf(err), "cannot reset the state of %s: %v", dom.Name, err)
	}
	return p.Encode()
}

// selected returns the names of the state to reset. It refuses state that the guest does not keep in files.
func (k reset) selected(dom *domain.Domain, a api.ResetStateArgs) (names []string, err error) {
	text, unread := k.Local().Document(dom.Name)
	if unread != nil {
		return nil, unread
	}
	if o, _ := domain.ReadOutline(text); a.NVRAM && !o.UEFI { //nolint:errcheck // it has been parsed before
		return nil, deps.BadRequest("it does not use UEFI; omit --nvram")
	}
	for _, l := range gueststate.Locations(dom, k.Resolver) {
		if a.TPM && l.Name == gueststate.TPM || a.NVRAM && (l.Name == gueststate.NVRAM || l.Name == "varstore") {
			names = append(names, l.Name)
		}
	}
	switch {
	case a.TPM && !slices.Contains(names, gueststate.TPM):
		return nil, deps.BadRequest("it has no emulated TPM that keeps its state in files; omit --tpm")
	case a.NVRAM && !slices.Contains(names, gueststate.NVRAM):
		return nil, deps.Unsupported("its NVRAM is not in a file; use 'virsh start --reset-nvram'")
	}
	return names, nil
}

// checkStopped fails unless the guest is shut off and not saved. It returns the hosts that answered, and why the others
// did not.
func (k reset) checkStopped(ctx context.Context, p membership.Plan) (answered []string, missed map[string]string, err error) {
	g, err := k.Lookup().Identify(ctx, lookup.Query{Name: p.Guest, UUID: p.UUID})
	switch {
	case err != nil:
		return nil, nil, err
	case g.Running():
		return nil, nil, deps.InUse("it is running on %s; stop it with 'virtlvm guest stop %s'", g.Host, p.Guest)
	case g.SavedOn != "":
		return nil, nil, deps.InUse("it has a managed-save image on %s; start it with 'virtlvm guest start %s', with or without --discard-saved, and stop it first", g.SavedOn, p.Guest)
	}
	all, missed := g.Hosts, map[string]string{}
	for host, err := range all.Silent {
		missed[host] = api.OneLine(err.Error())
	}
	for _, host := range all.Down {
		missed[host] = "it is down"
	}
	if all.Err() == nil {
		return all.Answered, missed, nil
	}
	// The lock of a disk shows whether it runs on a host that does not answer.
	dom, _, err := k.Local().Find(p.Guest)
	if err != nil {
		return nil, nil, err
	}
	disks, unread := k.ExclusiveDisks(ctx, dom)
	tolerate.Log(ctx, "find the disks of a guest", unread) // without any, that is unknown
	if len(disks) == 0 {
		return nil, nil, deps.Undetermined("cannot determine whether it is running: %s; see 'virtlvm host list'", api.OneLine(all.Err().Error()))
	}
	return all.Answered, missed, k.UnlessRetained(ctx, disks[0], k.Engine.Free(ctx, activation.Work{Guest: p.UUID}, disks[0], model.RoleWritable))
}

func (k reset) Finish(ctx context.Context, c command.Command, p membership.Plan, _ command.Status) (command.Verdict, error) {
	result := api.ResetStateResult{Guest: p.Guest, UUID: p.UUID}
	v, err := k.Perform(ctx, c, "reset the state of "+p.Guest, deps.Done("the %s state of guest %s was reset", strings.Join(p.State, " and "), p.Guest), func() (err error) {
		answered, missed, err := k.checkStopped(ctx, p)
		if err != nil {
			return err
		}
		failed, err := k.Registry.ResetState(ctx, p.UUID, p.State, answered)
		maps.Copy(missed, failed)
		consequence := "if the guest is defined there, run the command again before you start it there"
		if k.Registered(p.UUID) {
			consequence = "it follows the record before it starts the guest"
		}
		result.NotReached = slices.Sorted(maps.Keys(missed))
		for _, host := range result.NotReached {
			api.Warn(ctx, api.WarnNotUpdated, host, "%s was not reset (%s): %s", host, missed[host], consequence)
		}
		return err
	})
	if err != nil || v.Outcome != command.Done {
		return v, err
	}
	return deps.WithResult(v, result)
}

// Investigate implements deps.Command. Missing state does not show which hosts were reached.
func (k reset) Investigate(_ context.Context, c command.Command) (command.Verdict, error) {
	return deps.NotDone("%s became unavailable, and may not have reset the state on every host; run the command again while the guest is stopped", c.Executor), nil
}

func (reset) Result(_ context.Context, _ command.Command, p membership.Plan) any {
	return api.ResetStateResult{Guest: p.Guest, UUID: p.UUID}
}
