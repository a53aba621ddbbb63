package membership

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/domain"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/gueststate"
	"virtlvm/internal/kinds/kit"
	"virtlvm/internal/model"
	"virtlvm/internal/registration"
)

// reset is guest.reset-state. It locks no disk, because the last holder tells which host has the newest copy of the
// state that is not reset.
type reset struct{ base }

// Place implements kit.Command. Any host that defines the guest gives the same result.
func (k reset) Place(ctx context.Context, a api.ResetStateArgs) (string, error) {
	if dom, _ := k.Defined(a.Guest); dom != nil || a.Guest == "" {
		return "", nil
	}
	live, _ := k.Engine.LiveHosts(ctx) // Plan reports that the guest is unknown
	for _, host := range live {
		var there api.GuestAnswer
		if host != k.Host && k.Peers.Call(ctx, host, api.RoutePeerGuest, api.GuestQuery{Name: a.Guest}, &there) == nil && there.Defined {
			return host, nil
		}
	}
	return "", nil
}

// Plan implements kit.Command.
func (k reset) Plan(ctx context.Context, a api.ResetStateArgs) (command.Plan, error) {
	if !a.NVRAM && !a.TPM {
		return command.Plan{}, kit.BadRequest("select the state of guest %s to reset with --nvram, --tpm or both", a.Guest)
	}
	if e, err := k.find(ctx, a.Guest); err == nil {
		if e.Err != nil {
			return command.Plan{}, e.Err
		}
		if err := k.Registry.Refresh(ctx, e.UUID); err != nil {
			return command.Plan{}, err
		}
	}
	dom, _, err := k.FindGuest(a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	p := plan{Guest: dom.Name, UUID: dom.UUID}
	if _, err = k.checkStopped(ctx, p); err == nil {
		p.State, err = k.selected(dom, a)
	}
	if err != nil {
		return command.Plan{}, api.NewError(api.KindOf(err), fmt.Sprintf("cannot reset the state of %s: %v", dom.Name, err))
	}
	return p.encode()
}

// selected returns the names of the state to reset. It refuses state that the guest does not keep in files.
func (k reset) selected(dom *domain.Domain, a api.ResetStateArgs) (names []string, err error) {
	text, _ := os.ReadFile(filepath.Join(k.Dirs.Definitions, dom.Name+".xml")) // it has just been parsed
	if _, uefi := (registration.Definition{XML: string(text)}).Firmware(); a.NVRAM && !uefi {
		return nil, kit.BadRequest("it does not use UEFI; omit --nvram")
	}
	for _, l := range gueststate.Locations(dom, k.Resolver) {
		if a.TPM && l.Name == gueststate.TPM || a.NVRAM && (l.Name == gueststate.NVRAM || l.Name == "varstore") {
			names = append(names, l.Name)
		}
	}
	switch {
	case a.TPM && !slices.Contains(names, gueststate.TPM):
		return nil, kit.BadRequest("it has no emulated TPM that keeps its state in files; omit --tpm")
	case a.NVRAM && !slices.Contains(names, gueststate.NVRAM):
		return nil, kit.Unsupported("its NVRAM is not in a file; use 'virsh start --reset-nvram'")
	}
	return names, nil
}

// checkStopped fails unless the guest is shut off and not saved. It returns the live hosts that did not answer.
func (k reset) checkStopped(ctx context.Context, p plan) (silent map[string]string, err error) {
	dom, running, err := k.FindGuest(p.Guest)
	if err != nil {
		return nil, err
	}
	live, unknown := k.Engine.LiveHosts(ctx)
	answers, silent := map[string]api.GuestAnswer{k.Host: {Present: running, Saved: dom.Saved}}, map[string]string{}
	for _, host := range slices.DeleteFunc(live, func(host string) bool { return host == k.Host }) {
		var there api.GuestAnswer
		if err := k.Peers.Call(ctx, host, api.RoutePeerGuest, api.GuestQuery{UUID: p.UUID}, &there); err != nil {
			silent[host], unknown = kit.OneLine(err.Error()), err
		}
		answers[host] = there
	}
	if e, _ := k.Registry.Lookup(p.UUID); e.Guest != nil && e.Guest.Run.SavedOn() != "" {
		host := e.Guest.Run.SavedOn()
		if _, asked := answers[host]; !asked || silent[host] != "" {
			answers[host] = api.GuestAnswer{Saved: true}
		}
	}
	for _, host := range slices.Sorted(maps.Keys(answers)) {
		if answers[host].Present {
			return nil, kit.InUse("it is running on %s; stop it with 'virtlvm guest stop %s'", host, p.Guest)
		}
		if answers[host].Saved {
			return nil, kit.InUse("it has a managed-save image on %s; start it with 'virtlvm guest start %s', with or without --discard-saved, and stop it first", host, p.Guest)
		}
	}
	if unknown == nil {
		return silent, nil
	}
	// The lock of a disk shows whether it runs on a host that does not answer.
	disks, _ := k.exclusiveDisks(ctx, dom) // without any, that is unknown
	if len(disks) == 0 {
		return nil, kit.Undetermined("cannot determine whether it is running: %s; see 'virtlvm host list'", kit.OneLine(unknown.Error()))
	}
	return silent, k.UnlessRetained(ctx, disks[0], k.Engine.Free(ctx, activation.Work{Guest: p.UUID}, disks[0], model.RoleWritable))
}

// Finish implements kit.Command.
func (k reset) Finish(ctx context.Context, c command.Command, p plan, _ command.Status) (command.Verdict, error) {
	result := api.ResetStateResult{Guest: p.Guest, UUID: p.UUID}
	v, err := k.conclude(ctx, c, "reset the state of "+p.Guest, kit.Done("the %s state of guest %s was reset", strings.Join(p.State, " and "), p.Guest), func() (note string, err error) {
		missed, err := k.checkStopped(ctx, p)
		if err != nil {
			return "", err
		}
		known, _ := k.Engine.Hosts(ctx) // checkStopped has allowed for unknown hosts
		live, _ := k.Engine.LiveHosts(ctx)
		for host := range known {
			if host != "" && host != k.Host && !slices.Contains(live, host) {
				missed[host] = "it is down"
			}
		}
		failed, err := k.Keeper().ResetState(ctx, p.UUID, p.State, slices.DeleteFunc(live, func(host string) bool { return missed[host] != "" }))
		maps.Copy(missed, failed)
		consequence := "if the guest is defined there, run the command again before you start it there"
		if k.Registered(p.UUID) {
			consequence = "it follows the record before it starts the guest"
		}
		result.NotReached = slices.Sorted(maps.Keys(missed))
		for _, host := range result.NotReached {
			note += fmt.Sprintf("; warning: %s was not reset (%s): %s", host, missed[host], consequence)
		}
		return note, err
	})
	if err != nil || v.Outcome != command.Done {
		return v, err
	}
	return kit.WithResult(v, result)
}

// Investigate implements kit.Command. Missing state does not show which hosts were reached.
func (k reset) Investigate(_ context.Context, c command.Command) (command.Verdict, error) {
	return kit.NotDone("%s became unavailable, and may not have reset the state on every host; run the command again while the guest is stopped", c.Executor), nil
}

// Result implements kit.Command.
func (reset) Result(_ context.Context, _ command.Command, p plan) any {
	return api.ResetStateResult{Guest: p.Guest, UUID: p.UUID}
}
