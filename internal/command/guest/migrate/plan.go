package migrate

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// MigrationPlan is the stored plan.
type MigrationPlan struct {
	api.MigrateArgs
	UUID   string `json:"uuid"`
	From   string `json:"from"`             // host
	Paused bool   `json:"paused,omitempty"` // the guest was paused and remains so
	// VGs contain the running guest's volumes; only their hosts can run it.
	VGs []string `json:"vgs,omitempty"`
	// Volumes are those whose locks a cold migration transfers.
	Volumes []string `json:"volumes,omitempty"`
	// Defined is set if the guest was already defined on the destination.
	Defined bool `json:"defined,omitempty"`
	// Stateful is set if the guest has a TPM or state files. In a cold migration, virsh then only copies the
	// definition, because its --undefinesource deletes the TPM state.
	Stateful bool `json:"stateful,omitempty"`
	// State lists the state that virtlvm copies.
	State []gueststate.Location `json:"state,omitempty"`
	// Definition is the checksum of the definition that was checked.
	Definition string `json:"definition,omitempty"`
	// Warnings are appended to the result of a successful live migration.
	Warnings string `json:"warnings,omitempty"`
	// Copied lists the paths of images that the caller brings to the destination.
	Copied []string `json:"copied,omitempty"`
	// Transport contains the options of 'virsh migrate' for the data connections.
	Transport []string `json:"transport,omitempty"`
	// Options are further options of 'virsh migrate'.
	Options []string `json:"-"`
}

// Plan implements deps.Command.
func (k Migration) Plan(ctx context.Context, a api.MigrateArgs) (command.Plan, error) {
	return k.PlanWithout(ctx, a, nil)
}

// PlanWithout plans a migration whose destination need not have the images at the copied paths.
func (k Migration) PlanWithout(ctx context.Context, a api.MigrateArgs, copied []string) (command.Plan, error) {
	p := MigrationPlan{From: k.Host, MigrateArgs: a, Copied: copied}
	if err := api.CheckHostName(p.To); err != nil {
		return command.Plan{}, deps.BadRequest("%v", err)
	}
	if err := deps.CheckMigration(p.MigrationOptions); err != nil {
		return command.Plan{}, err
	}
	if err := k.authorizeURI(ctx, a); err != nil {
		return command.Plan{}, err
	}
	if p.UndefineSource && !p.Persistent && !p.Offline {
		return command.Plan{}, deps.BadRequest("--undefine-source without --persistent would leave no definition of %s anywhere", p.Guest)
	}
	if err := CheckDeparture(ctx, k.Deps, p.Guest, p.To, ""); err != nil {
		return command.Plan{}, err
	}
	if p.Offline {
		return k.planOffline(ctx, p)
	}
	g, err := k.Local().Running(p.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	p.UUID, p.Paused = g.UUID, g.State == deps.StatePaused
	if err := k.Engine.Shareable(ctx, p.UUID); err != nil {
		return command.Plan{}, api.Errorf(api.KindOf(err), "cannot migrate %s live: %v", p.Guest, err)
	}
	if err := k.destinationFree(ctx, &p); err != nil {
		return command.Plan{}, err
	}
	if p.URI == "" {
		if p.URI, err = k.URI(ctx, p.To); err != nil {
			return command.Plan{}, err
		}
	}
	for _, h := range k.Engine.HoldsBy(p.UUID) {
		if vg, _, _ := strings.Cut(h.Name, "/"); !slices.Contains(p.VGs, vg) {
			p.VGs = append(p.VGs, vg)
		}
	}
	dom, err := domain.ParseStatus(g.XML)
	if err != nil {
		return command.Plan{}, deps.Undetermined("cannot read the disks of guest %s: %v", p.Guest, err)
	}
	state, err := k.preflight(ctx, &p, dom)
	if err == nil {
		p.Transport, err = k.transport(ctx, p)
	}
	if err != nil {
		return command.Plan{}, err
	}
	return command.Plan{
		Targets: []command.Target{deps.GuestTarget(p.UUID, p.Guest)}, Record: p, Backend: true, Volumes: append(k.goWith(p), state...),
	}, nil
}

// CheckDeparture refuses a guest whose host is unknown, and one that is to move to the executor. advice follows the message
// that the guest is already there.
func CheckDeparture(ctx context.Context, d deps.Deps, guest, to, advice string) error {
	g, err := d.Lookup().Resolve(ctx, guest)
	if err == nil {
		err = g.CheckLocated()
	}
	if err != nil || to != d.Host {
		return err
	}
	if err := g.CheckCurrent(); err != nil {
		return err
	}
	if _, defined := g.On(to); !defined || g.Saved && g.Host != to {
		return deps.InUse("guest %s is on %s, %s; run the command there, or omit --host", guest, g.Host, g.Origin)
	}
	return deps.BadRequest("guest %s is already on %s%s", guest, to, advice)
}

// goWith lists the volumes that are handed over with a running guest.
func (k Migration) goWith(p MigrationPlan) []api.PlannedVolume {
	var all []api.PlannedVolume
	for _, h := range k.Engine.HoldsBy(p.UUID) {
		all = append(all, api.PlannedVolume{
			Volume: h.Name, Guest: p.Guest, Tier: api.TierTransfer, To: p.To,
			Reason: "shared volume group; the lock is handed over during the live migration",
		})
	}
	return all
}

// destinationFree checks that the destination is reachable and has no other instance of the guest.
func (k Migration) destinationFree(ctx context.Context, p *MigrationPlan) error {
	there, err := api.CallGuest.Do(ctx, k.Peers, p.To, api.GuestQuery{UUID: p.UUID})
	if err != nil {
		return api.Errorf(api.KindOf(err), "cannot migrate %s to %s: %v", p.Guest, p.To, err)
	}
	if there.Present {
		return deps.InUse("guest %s already has a QEMU process on %s (%s); stop it first", p.Guest, p.To, there.State)
	}
	if there.Saved {
		return deps.InUse("guest %s has an outdated managed-save image on %s, which its next start would restore; run 'virsh managedsave-remove %s' on %s first", p.Guest, p.To, p.Guest, p.To)
	}
	p.Defined = there.Defined
	return nil
}
