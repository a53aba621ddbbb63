// Package setup configures a host for shared volume groups. It inspects the host, plans the missing steps and applies
// them. It stores no progress: a run after an interruption plans whatever is still missing.
package setup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/config"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lun"
	"virtlvm/internal/san/lvm"
)

// Host is the machine to configure.
type Host struct {
	Root     string // prefix of every file path; "/" except in tests
	Hostname string
	Config   *config.Config
	Runner   run.Runner
	After    func(time.Duration) <-chan time.Time
	// Check returns the check report of the running virtlvmd.
	Check func(context.Context) ([]api.CheckReport, error)
	// ProbeGate reports whether the gate is what answers libvirt's lockd driver.
	ProbeGate func(context.Context) (bool, error)
	// Log receives progress messages.
	Log func(message string)
}

// Options are the administrator's choices. Zero values select the defaults.
type Options struct {
	VG      string   // volume group that must exist afterwards
	Devices []string // devices on which to create VG if it does not exist
	Name    string
	HostID  int
	// DeviceTypes are drivers whose devices LVM must accept, besides those of Devices and of the shared volume groups.
	DeviceTypes []string
	// KeepFirewall leaves the migration ports to the administrator.
	KeepFirewall bool
	// Recovery limits the time from the failure of a host until its leases expire. 0 keeps sanlock's timeouts.
	Recovery time.Duration
}

// Plan lists the changes that a host needs.
type Plan struct {
	Name     string   `json:"name"`
	HostID   int      `json:"host_id"`
	Steps    []Step   `json:"steps"`
	Warnings []string `json:"warnings"`
	// Recovery is set if the options select a recovery time.
	Recovery *Recovery `json:"recovery,omitempty"`
}

// Step is one change.
type Step struct {
	Summary string   `json:"summary"`
	Details []string `json:"details,omitempty"` // settings or command lines
	apply   func(context.Context) error
}

// planner holds what has been learned about the host while a plan is built.
type planner struct {
	*Host
	opts     Options
	plan     Plan
	units    map[string]unit
	settings map[string]string // effective LVM settings
	sanlock  lease.Daemon
	timing   lease.Timing // with which sanlock must run
	drivers  []lun.Driver // to add to devices/types
	shared   []lvm.Layout // visible sanlock volume groups
	unlisted []string     // physical volumes of opts.VG that the devices file lacks
	create   bool         // opts.VG does not exist
	slots    map[string][]lease.Slot
}

// Plan inspects the host without changing it. It fails if any step would be unsafe.
func (h *Host) Plan(ctx context.Context, opts Options) (Plan, error) {
	p := &planner{Host: h, opts: opts, plan: Plan{Steps: []Step{}, Warnings: []string{}}}
	for _, phase := range []func(context.Context) error{
		p.checkOptions, p.checkPrograms, p.readServices, p.readLVMSettings, p.chooseDeviceTypes, p.readGroups,
		p.chooseName, p.chooseHostID, p.warnAboutDevices, p.chooseTiming, p.planAgreement,
		// sanlock comes before LVM: once LVM is configured, virtlvmd may start a lockspace, and
		// sanlock can then no longer be restarted.
		p.planSanlockConfig, p.planWatchdog, p.planLockServices, p.planShutdown, p.planLVMConfig, p.planGroups, p.planDaemons,
		p.planPeers, p.planFirewall, p.planGate, p.planReturn,
	} {
		if err := errors.Join(phase(ctx), ctx.Err()); err != nil {
			return Plan{}, err
		}
	}
	return p.plan, nil
}

// Apply runs the steps in order and stops at the first failure. Cancellation lets a running program finish.
func (h *Host) Apply(ctx context.Context, plan Plan) error {
	lock, err := h.lock()
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }()
	for i, step := range plan.Steps {
		if err = ctx.Err(); err == nil {
			h.Log(fmt.Sprintf("[%d/%d] %s", i+1, len(plan.Steps), step.Summary))
			err = step.apply(ctx)
		}
		switch {
		case errors.Is(err, context.Canceled):
			return fmt.Errorf("setup was interrupted at step %d; run the same command again to continue", i+1)
		case err != nil:
			return api.WrapError(api.KindOf(err), fmt.Sprintf("step %d (%s) failed: %v. Completed steps are kept; run setup again to continue", i+1, step.Summary, err), err)
		}
	}
	return nil
}

// lock excludes other setup runs until the returned file is closed.
func (h *Host) lock() (*os.File, error) {
	f, err := os.OpenFile(h.path("/run/virtlvm-setup.lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cannot create the setup lock: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = f.Close()
		return nil, api.Errorf(api.KindInUse, "another 'virtlvm setup' is running on this host; wait for it to finish")
	}
	return f, nil
}

func (p *planner) checkOptions(context.Context) error {
	switch o := p.opts; {
	case o.VG == "" && len(o.Devices) > 0:
		return api.Errorf(api.KindBadRequest, "--device requires --vg with the name of the volume group to create")
	case o.VG == "":
		return nil
	case len("lvm_"+o.VG) > lease.MaxName:
		return api.Errorf(api.KindBadRequest, "volume group name %q is too long for sanlock; use at most %d characters", o.VG, lease.MaxName-len("lvm_"))
	case !p.Config.Scope.Includes(o.VG):
		return api.Errorf(api.KindOutOfScope, "volume group %s is not managed by virtlvm; change [scope] in %s", o.VG, config.DefaultPath)
	}
	return lvm.CheckVG(p.opts.VG)
}

func (p *planner) add(summary string, apply func(context.Context) error, details ...string) {
	p.plan.Steps = append(p.plan.Steps, Step{summary, details, apply})
}

func (p *planner) addCommand(summary string, argv ...string) {
	p.add(summary, func(ctx context.Context) error { return p.run(ctx, argv...) }, strings.Join(argv, " "))
}

func (p *planner) warn(format string, args ...any) {
	p.plan.Warnings = append(p.plan.Warnings, fmt.Sprintf(format, args...))
}
