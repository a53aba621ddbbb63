package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/cli/setup"
	"virtlvm/internal/config"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/san/lease"
)

// hostOpener returns the host to configure. dir is a temporary directory for the output of programs.
type hostOpener func(c *cli.Context, dir string) (*setup.Host, error)

func (p *program) setupCommand(open hostOpener) *cli.Command {
	return spec{
		name:    "setup",
		summary: "Configure this host for shared volume groups",
		text: "Configures sanlock, LVM, the watchdog and their services, creates or joins shared volume groups, and exchanges " +
			"peer keys with the hosts that root can reach over SSH. If firewalld or ufw is active, it opens the migration " +
			"ports for those hosts only. It enables the gate, which restarts libvirt but no guest, unless libvirt has another " +
			"lock driver. If LVM does not know the driver of a volume group's devices, it adds it to `devices/types`. " +
			"Run it as root, on one host at a time. Setup prints its plan, " +
			"asks for confirmation, backs up each file that it edits, and ends with `virtlvm check`. It is safe to run again. " +
			"It never overwrites a device that has a signature and never restarts a lock daemon that holds locks.\n\n" +
			"`--recovery` needs sanlock 3.9 or later. A shorter time also shortens the outage of the storage that the hosts survive; " +
			"the plan states it. Below 110s it changes the watchdog timeout, which all hosts must share, so setup refuses " +
			"while a host with another one is in a lockspace.",
		example: "virtlvm setup --vg vg_san --device /dev/mapper/mpatha",
		flags: []cli.Flag{
			valueFlag("vg", "Create or join the shared volume group `VG`", ""),
			&cli.StringSliceFlag{Name: "device", Usage: "Create the volume group on the empty `DEVICE` (repeatable)"},
			&cli.StringSliceFlag{Name: "device-type", Usage: "Let LVM use the devices of `DRIVER`, as named in /proc/devices (repeatable)"},
			valueFlag("name", "Set the `NAME` at which other hosts reach this one", "the configured name, or the host name"),
			valueFlag("host-id", "Set the sanlock host ID to `N`, from 1 to 2000", "the configured ID, or the lowest unused one"),
			&cli.DurationFlag{
				Name: "recovery", Usage: "Let the leases of a failed host expire within `DURATION`, from 50s to 160s",
				DefaultText: "unchanged; sanlock's own timeouts amount to 160s",
			},
			boolFlag("keep-firewall", "Do not open the migration ports"),
			valueFlag("gate", "Only turn the gate on, in place of any other lock driver, or off; `SWITCH` is on or off", ""),
			planFlag(),
			yesFlag(),
			&cli.StringFlag{Name: setup.ExchangeFlag, Hidden: true},
			&cli.StringFlag{Name: setup.ForgetFlag, Hidden: true},
			&cli.BoolFlag{Name: setup.DefaultGateFlag, Hidden: true},
		},
		local:   true,
		prepare: checkSetupUsage,
		run: func(c *cli.Context, _ []string) error {
			dir, err := os.MkdirTemp("", "virtlvm-")
			if err != nil {
				return fmt.Errorf("cannot create a temporary directory: %w", err)
			}
			defer func() { _ = os.RemoveAll(dir) }()
			host, err := open(c, dir)
			if err != nil {
				return err
			}
			return p.runSetup(c, host)
		},
	}.command()
}

// setupReport is the JSON output of `setup`. Check is omitted with --plan and --gate.
type setupReport struct {
	setup.Plan
	Log   []string          `json:"log,omitempty"`
	Check []api.CheckReport `json:"check,omitempty"`
}

// hostIDOption returns --host-id, or 0 if it is not a number. sanlock prints IDs with leading zeros, which an
// IntFlag would read as octal.
func hostIDOption(c *cli.Context) int {
	id, _ := strconv.Atoi(c.String("host-id")) //nolint:errcheck // the option has been validated
	return id
}

func checkSetupUsage(c *cli.Context) error {
	others := []string{"vg", "device", "device-type", "name", "host-id", "recovery", "keep-firewall"}
	_, badRecovery := lease.TimingFor(c.Duration("recovery"))
	switch id := hostIDOption(c); {
	case c.IsSet("recovery") && badRecovery != nil:
		return usageError("invalid --recovery: %v", badRecovery)
	case c.IsSet("host-id") && (id < 1 || id > setup.MaxHostID):
		return usageError("--host-id must be a number between 1 and %d", setup.MaxHostID)
	case c.IsSet("vg") && c.String("vg") == "":
		return usageError("--vg requires the name of a volume group")
	case c.IsSet("gate") && c.String("gate") != "on" && c.String("gate") != "off":
		return usageError("--gate must be on or off")
	case c.IsSet("gate") && slices.ContainsFunc(others, c.IsSet):
		return usageError("--gate changes only the gate; run setup with the other options separately")
	case c.Bool("json") && !c.Bool("plan") && !c.Bool("yes"):
		return usageError("setup cannot ask for confirmation with --json; add --plan or --yes")
	case c.String("socket") != "" && c.String("socket") != api.SocketPath:
		return usageError("setup configures the local host and cannot be used with --socket or VIRTLVM_SOCKET")
	}
	return nil
}

func (p *program) localHost(c *cli.Context, dir string) (*setup.Host, error) {
	if os.Geteuid() != 0 {
		return nil, api.NewError(api.KindForbidden, "setup must be run as root")
	}
	cfg, err := config.Load(config.DefaultPath)
	if err != nil {
		return nil, err
	}
	hostname, err := os.Hostname()
	if err != nil {
		return nil, fmt.Errorf("cannot read the host name: %w", err)
	}
	return &setup.Host{
		Root: "/", Hostname: hostname, Config: cfg, After: time.After,
		Runner: run.NewExec(run.ExecOptions{OutDir: dir, Env: []string{"SSH_AUTH_SOCK=" + os.Getenv("SSH_AUTH_SOCK")}}),
		Check:  func(context.Context) ([]api.CheckReport, error) { return p.reports(c) },
		ProbeGate: func(ctx context.Context) (bool, error) {
			ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
			defer cancel()
			return gate.Probe(ctx, gate.SocketPath)
		},
	}, nil
}

func (p *program) runSetup(c *cli.Context, host *setup.Host) (err error) {
	var report setupReport
	text := !c.Bool("json")
	host.Log = func(message string) {
		report.Log = append(report.Log, message)
		if text {
			p.paragraph("", message)
			_ = p.out.Flush() // Main reports write errors
		}
	}
	if c.IsSet(setup.ExchangeFlag) {
		reply, err := host.Exchange(c.Context, c.String(setup.ExchangeFlag))
		p.printf("%s\n", reply)
		return err
	}
	if c.IsSet(setup.ForgetFlag) {
		return host.Forget(c.String(setup.ForgetFlag))
	}
	if c.Bool(setup.DefaultGateFlag) {
		return enableGateByDefault(c.Context, host)
	}
	report.Plan, err = planSetup(c, host)
	if err != nil {
		return err
	}
	if c.Bool("plan") {
		return show(p, c, report, p.setupPlan)
	}
	if text {
		if err := p.confirmSetup(c, report); err != nil {
			return err
		}
	}
	if err := host.Apply(c.Context, report.Plan); err != nil {
		return err
	}
	if c.IsSet("gate") {
		return show(p, c, report, func(setupReport) error {
			p.printf("The gate is %s.\n", c.String("gate"))
			return nil
		})
	}
	host.Log("Running 'virtlvm check'")
	if report.Check, err = host.Check(c.Context); err != nil {
		return err
	}
	if err := show(p, c, report, p.setupResult); err != nil || !failed(report.Check) {
		return err
	}
	return problemsFound{}
}

// enableGateByDefault prints its steps among the other messages of the package.
func enableGateByDefault(ctx context.Context, host *setup.Host) error {
	log := host.Log
	host.Log = func(message string) { log("virtlvm: " + message) }
	if err := host.EnableGateByDefault(ctx); err != nil {
		return fmt.Errorf("cannot enable the gate: %w; afterwards, run 'virtlvm setup --gate on'", err)
	}
	return nil
}

func planSetup(c *cli.Context, host *setup.Host) (setup.Plan, error) {
	if c.IsSet("gate") {
		return host.PlanGate(c.Context, c.String("gate") == "on")
	}
	return host.Plan(c.Context, setup.Options{
		VG: c.String("vg"), Devices: c.StringSlice("device"), Name: c.String("name"), HostID: hostIDOption(c),
		DeviceTypes: c.StringSlice("device-type"), KeepFirewall: c.Bool("keep-firewall"), Recovery: c.Duration("recovery"),
	})
}

func (p *program) confirmSetup(c *cli.Context, report setupReport) error {
	if err := p.setupPlan(report); err != nil {
		return err
	}
	p.printf("\n")
	switch {
	case len(report.Steps) == 0 || c.Bool("yes"):
	case !terminal(p.in):
		return usageError("nothing was changed because there is no terminal to ask for confirmation; add --yes to apply the plan")
	case !p.confirm(c, "Apply this plan?"):
		return errors.New("setup was cancelled; nothing was changed")
	}
	return nil
}

func (p *program) setupPlan(r setupReport) error {
	host := r.Name
	if r.HostID != 0 {
		host += fmt.Sprintf(" (host_id %d)", r.HostID)
	}
	if len(r.Steps) == 0 {
		p.printf("Host %s needs no changes.\n", host)
	} else {
		p.printf("Plan for host %s:\n", host)
	}
	for i, step := range r.Steps {
		p.paragraph(fmt.Sprintf("%3d. ", i+1), step.Summary)
		for _, detail := range step.Details {
			p.paragraph("       ", detail)
		}
	}
	if t := r.Recovery; t != nil {
		p.paragraph("Recovery: ", fmt.Sprintf("The leases of a failed host expire within %d s. The hosts survive an outage of the storage "+
			"of about %d s. Let multipath queue I/O for at most %d s.", t.Takeover, t.Outage, t.Queueing))
	}
	for _, warning := range r.Warnings {
		p.paragraph("Warning: ", warning)
	}
	return nil
}

func (p *program) setupResult(r setupReport) error {
	if err := p.checks(audible(r.Check, true)); err != nil {
		return err
	}
	if failed(r.Check) {
		p.printf("Correct the failures above, then run 'virtlvm check'.\n")
	} else {
		p.printf("Host %s is ready: no check failed.\n", r.Name)
	}
	return nil
}
