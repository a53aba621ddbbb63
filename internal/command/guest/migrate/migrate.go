package migrate

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// Migration implements guest.migrate by running virsh in a job. The hooks hand over the locks as in any migration;
// the command determines the outcome. A cold migration moves the definition and then the locks.
type Migration struct{ deps.Deps }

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

// Start implements deps.Command.
func (k Migration) Start(ctx context.Context, c command.Command, p MigrationPlan) error {
	if err := k.prepareState(ctx, c, p); err != nil {
		return err
	}
	if !p.Offline {
		if err := k.ActivatePaused(ctx, p.UUID); err != nil {
			return err
		}
	}
	if !p.Offline && len(p.Options) == 0 {
		options, err := k.finishedXML(ctx, p)
		if err != nil {
			return err
		}
		p.Options = options
	}
	step := migrateStep(p)
	if p.Offline {
		step = offlineStep(p)
	} else if limit := k.maxDowntime(p); limit < initialDowntime {
		if err := k.Virt.SetMaxDowntime(ctx, p.UUID, limit); err != nil {
			return err
		}
	}
	return k.Jobs.Start(ctx, job.Job{
		ID: c.Key, Description: fmt.Sprintf("virtlvm: migrate %s to %s", p.Guest, p.To),
		Steps: job.Steps("migrating", slices.Insert(step, len(step)-2, p.Options...)), StopSignal: syscall.SIGINT,
	})
}

// migrateStep returns the virsh command. The UUID identifies the guest unambiguously. On SIGINT, virsh aborts the
// migration and waits for it to end.
func migrateStep(p MigrationPlan) []string {
	argv := []string{"virsh", "-c", "qemu:///system", "migrate", "--live"}
	if p.Persistent {
		argv = append(argv, "--persistent")
	}
	if p.UndefineSource {
		argv = append(argv, "--undefinesource")
	}
	if argv = append(argv, "--auto-converge"); !p.AutoConverge {
		argv = append(argv, "--auto-converge-initial", "1")
	}
	if p.Bandwidth > 0 {
		argv = append(argv, "--bandwidth", strconv.FormatInt(p.Bandwidth, 10))
	}
	return slices.Concat(argv, p.Transport, []string{p.UUID, p.URI})
}

// Status implements deps.Command.
func (k Migration) Status(ctx context.Context, c command.Command, p MigrationPlan) (command.Status, error) {
	s, _ := deps.JobStatus(ctx, k.Jobs, c.Key)
	if s.Where != command.Running {
		return s, nil
	}
	s.Progress.Phase = "migrating"
	if p.Offline {
		return s, nil
	}
	// libvirt does not respond during a hook or a restart, but the migration continues.
	if j, err := k.Virt.JobStats(ctx, p.UUID); err == nil && j.Active {
		// The bytes sent say little: they exclude empty pages, and include those that are sent again.
		s.Progress.Done, s.Progress.Total, s.Progress.Speed = max(0, j.Total-j.Remaining), j.Total, j.Speed
		if j.Iteration > 1 {
			s.Progress = model.Progress{Phase: fmt.Sprintf("migrating, pass %d, %s of changed memory to send", j.Iteration, api.FormatSize(j.Remaining)), Speed: j.Speed}
		}
		if j.Throttle > 1 {
			s.Progress.Phase += fmt.Sprintf(", throttled by %d%%", j.Throttle)
		}
	}
	return s, nil
}

// Finish implements deps.Command. The guest's location decides, unless it arrived and has already left again.
func (k Migration) Finish(ctx context.Context, c command.Command, p MigrationPlan, s command.Status) (command.Verdict, error) {
	r, err := deps.JobResult(ctx, k.Jobs, c.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	if p.Offline {
		return k.finishOffline(ctx, c, p, r, s.Began)
	}
	_ = os.RemoveAll(k.xmlDir(p)) // the next migration overwrites what remains
	v, err := k.Judge(ctx, p)
	if err == nil && v.Outcome == command.NotDone {
		if r.OK() { // virsh reported success; later events are not a failure
			return deps.Done("%s was migrated to %s, but is no longer running there", p.Guest, p.To), nil
		}
		why := deps.FailureReason(k.Jobs, c, r, s.Began)
		if aborted := k.convergence(c).Aborted; aborted != "" {
			why = "the migration was aborted because " + aborted
		}
		v.Reason += ": " + why
	}
	if err == nil {
		v.Reason += k.liveStateNote(ctx, c, p, v.Outcome)
	}
	if err == nil && v.Outcome == command.Done {
		return k.withTimes(ctx, c, p, v)
	}
	return v, err
}

// Investigate implements deps.Command. Without a plan, the guest is identified by name.
func (k Migration) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	p := MigrationPlan{From: c.Executor}
	if err := deps.DecodePlanOrArgs(c, &p, &p.MigrateArgs); err != nil {
		return command.Verdict{}, err
	}
	if p.Offline {
		return k.investigateOffline(ctx, c, p)
	}
	return k.Judge(ctx, p)
}

// Place implements deps.Command.
func (k Migration) Place(ctx context.Context, a api.MigrateArgs) (string, error) {
	return k.HostOf(ctx, a.Guest)
}

// Result implements deps.Command.
func (Migration) Result(_ context.Context, _ command.Command, p MigrationPlan) any {
	return api.MoveResult{Guest: p.Guest, Host: p.To}
}
