package migrate

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/rules"
	"virtlvm/internal/engine/inventory"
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
	// Size is the memory of the running guest. Overcommits is set if the plan has warned that the destination lacks it.
	Size        placement.Resident `json:"size,omitzero"`
	Overcommits bool               `json:"overcommits,omitempty"`
	// Options are further options of 'virsh migrate'. They are not stored; a caller sets them just before Start.
	Options []string `json:"-"`
	// KeepDefinition keeps Conclude from withdrawing the destination's definition after a failure, which the caller then
	// does. It is not stored; a caller sets it just before Conclude.
	KeepDefinition bool `json:"-"`
}

// Explain adds the change of host to a description.
func (p MigrationPlan) Explain(ctx context.Context, d *command.Description) {
	guest := command.GuestObject(p.Guest, p.UUID)
	if p.Offline {
		d.Change(guest, api.PropertyState, "shut off on "+p.From, "shut off on "+p.To)
	} else {
		d.Change(guest, api.PropertyState, command.StateOn(p.From), command.StateOn(p.To))
	}
	p.issueWarnings(ctx)
}

func (p MigrationPlan) issueWarnings(ctx context.Context) {
	_, warnings := api.SplitWarnings(p.Warnings, nil) // the stored plan has them in one string
	for _, warning := range warnings {
		api.Warn(ctx, api.WarnState, p.To, "%s", warning.Message)
	}
}

// Plan plans a migration whose destination has access to all disks.
func (k Migration) Plan(ctx context.Context, args api.MigrateArgs) (command.Plan, error) {
	k.Deps = deps.AheadOfBackups(ctx, k.Deps)
	return k.PlanWithout(ctx, args, nil)
}

// PlanMove is Plan for a request that migrates a stopped guest cold. If the guest cannot migrate live but could then, a preview shows
// the cold migration.
func (k Migration) PlanMove(ctx context.Context, args api.MigrateArgs) (command.Plan, error) {
	plan, refusal := k.Plan(ctx, args)
	mayNeedStop := !args.Offline && api.KindOf(refusal) == api.KindUnsupported
	if !mayNeedStop || !command.AssumesStop(ctx) {
		return plan, refusal
	}
	args.Offline = true
	args.AutoConverge = false
	cold, err := k.Plan(ctx, args)
	if err != nil {
		return command.Plan{}, refusal
	}
	cold.Stop = command.RequiredStop{Guest: args.Guest, Obstacle: refusal}
	return cold, nil
}

// PlanWithout plans a migration whose destination need not have the images at the copied paths.
func (k Migration) PlanWithout(ctx context.Context, args api.MigrateArgs, copied []string) (command.Plan, error) {
	if err := k.checkArgs(ctx, args); err != nil {
		return command.Plan{}, err
	}
	if err := CheckDeparture(ctx, k.Deps, args.Guest, args.To, ""); err != nil {
		return command.Plan{}, err
	}

	plan := MigrationPlan{From: k.Host, MigrateArgs: args, Copied: copied}
	if plan.Offline {
		return k.planOffline(ctx, plan)
	}
	return k.planLive(ctx, plan)
}

func (k Migration) checkArgs(ctx context.Context, args api.MigrateArgs) error {
	if err := api.CheckHostName(args.To); err != nil {
		return refuse.BadRequest("%v", err)
	}
	if err := refuse.InvalidMigration(args.MigrationOptions); err != nil {
		return err
	}
	if err := k.authorizeURI(ctx, args); err != nil {
		return err
	}

	copiesDefinition := args.Persistent || args.Offline
	if args.UndefineSource && !copiesDefinition {
		return refuse.BadRequest("--undefine-source without --persistent would leave no definition of %s anywhere", args.Guest)
	}
	return nil
}

// CheckDeparture refuses a guest whose host is unknown, and one that is to move to the executor. advice follows the message
// that the guest is already there.
func CheckDeparture(ctx context.Context, d deps.Deps, name, to, advice string) error {
	guest, err := d.Lookup().Resolve(ctx, name)
	if err != nil {
		return err
	}
	if err := guest.CheckLocated(); err != nil {
		return err
	}
	if to != d.Host {
		return nil
	}

	// The destination is this host. What follows only selects the most helpful refusal.
	if err := guest.CheckCurrent(); err != nil {
		return err
	}
	_, definedHere := guest.On(to)
	savedElsewhere := guest.Saved && guest.Host != to
	if !definedHere || savedElsewhere {
		return refuse.InUse("guest %s is on %s, %s; repeat the command with --host %[2]s", name, guest.Host, guest.Origin)
	}
	return refuse.BadRequest("guest %s is already on %s%s", name, to, advice)
}

// notRunning improves the refusal of a guest that does not run on this host, if it is shut off.
func (k Migration) notRunning(ctx context.Context, plan MigrationPlan, refusal error) error {
	guest, err := k.Lookup().Resolve(ctx, plan.Guest)
	if err != nil || guest.Running() || guest.SavedOn != "" {
		return refusal
	}
	if err := k.checkAllowed(ctx, guest.UUID, plan); err != nil {
		return err
	}
	remedy := api.Advise("virtlvm guest start %s --on %s", plan.Guest, plan.To)
	if _, isDefined := guest.On(plan.To); !isDefined {
		remedy = api.Advise("virtlvm guest move %s --to-host %s", plan.Guest, plan.To)
	}
	return api.Errorf(api.KindNotFound, "guest %s is not running: it is shut off; run %s", plan.Guest, remedy)
}

// checkAllowed refuses a host that the placement rules of a stopped guest forbid, so that no remedy advises a start there.
func (k Migration) checkAllowed(ctx context.Context, uuid string, plan MigrationPlan) error {
	ofGuest := rules.Of(ctx, k.Deps, uuid, nil)
	if !ofGuest.Judge(plan.To).Forbidden {
		return nil
	}
	return api.Errorf(api.KindUnsupported, "cannot move guest %s to %s: %v", plan.Guest, plan.To, rules.CheckMigration(ctx, ofGuest, plan.To))
}

// planLive plans the migration of a running or paused guest.
func (k Migration) planLive(ctx context.Context, plan MigrationPlan) (command.Plan, error) {
	guest, err := k.Local().Running(plan.Guest)
	if inventory.IsGone(err) {
		return command.Plan{}, k.notRunning(ctx, plan, err)
	}
	if err != nil {
		return command.Plan{}, err
	}
	plan.UUID = guest.UUID
	plan.Paused = guest.State == guestdisk.StatePaused
	if err := k.Engine.Shareable(ctx, plan.UUID); err != nil {
		return command.Plan{}, api.Errorf(api.KindOf(err), "cannot migrate %s live: %v", plan.Guest, err)
	}

	plan.Defined, err = k.checkDestination(ctx, plan)
	if err != nil {
		return command.Plan{}, err
	}
	if err := rules.CheckMigration(ctx, rules.Of(ctx, k.Deps, plan.UUID, plan.With), plan.To); err != nil {
		return command.Plan{}, plan.refusal(err)
	}
	plan.URI, err = k.destinationURI(ctx, plan)
	if err != nil {
		return command.Plan{}, err
	}
	plan.VGs = k.heldVGs(plan.UUID)

	dom, err := domain.ParseStatus(guest.XML)
	if err != nil {
		return command.Plan{}, refuse.Undetermined("cannot read the disks of guest %s: %v", plan.Guest, err)
	}
	stateRows, err := k.preflight(ctx, &plan, dom)
	if err != nil {
		return command.Plan{}, err
	}
	plan.Transport, err = k.transportOptions(ctx, plan)
	if err != nil {
		return command.Plan{}, err
	}

	k.Restarts().WarnOfUnprotected(ctx, ha.Change{Moves: []ha.Move{{Resident: plan.Size, From: plan.From, To: plan.To}}})
	return command.Plan{
		Targets: []command.Target{command.GuestTarget(plan.UUID, plan.Guest)},
		Record:  plan,
		Backend: true,
		Volumes: append(k.handoffRows(plan), stateRows...),
	}, nil
}

// heldVGs lists the VGs in which a guest holds volumes on this host.
func (k Migration) heldVGs(uuid string) []string {
	var vgs []string
	for _, hold := range k.Engine.HoldsBy(uuid) {
		vg, _, _ := strings.Cut(hold.Name, "/")
		if !slices.Contains(vgs, vg) {
			vgs = append(vgs, vg)
		}
	}
	return vgs
}

// handoffRows describes, for --plan, the volumes that are handed over with a running guest.
func (k Migration) handoffRows(plan MigrationPlan) []api.PlannedVolume {
	var rows []api.PlannedVolume
	for _, hold := range k.Engine.HoldsBy(plan.UUID) {
		rows = append(rows, api.PlannedVolume{
			Volume: hold.Name,
			Guest:  plan.Guest,
			Tier:   api.TierTransfer,
			To:     plan.To,
			Reason: "shared volume group; the lock is handed over during the live migration",
		})
	}
	return rows
}

// checkDestination checks that the destination is reachable and has no other instance of the guest. It reports whether
// the guest is already defined there.
func (k Migration) checkDestination(ctx context.Context, plan MigrationPlan) (defined bool, err error) {
	there, err := api.CallGuest.Do(ctx, k.Peers, plan.To, api.GuestQuery{UUID: plan.UUID})
	if err != nil {
		return false, api.Errorf(api.KindOf(err), "cannot migrate %s to %s: %v", plan.Guest, plan.To, err)
	}
	if there.Present {
		return false, refuse.InUse("guest %s already has a QEMU process on %s (%s); stop it first", plan.Guest, plan.To, there.State)
	}
	if there.Saved {
		return false, refuse.InUse("guest %s has an outdated managed-save image on %s, which its next start would restore; run %s first",
			plan.Guest, plan.To, api.AdviseOn(plan.To, "virsh managedsave-remove %s", plan.Guest))
	}
	return there.Defined, nil
}
