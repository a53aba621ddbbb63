package cli

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

const defaultBootTimeout = 5 * time.Minute

func (p *program) guestRebootCommand() *cli.Command {
	job := stopJob(api.KindGuestReboot)
	job.needless = unlessShutOff
	job.configure = configureReboot
	return p.forGuests(spec{
		name:    "guest reboot",
		summary: "Shut down guests and start them again",
		text: "Unlike `virsh reboot`, this applies pending changes. The guest stays on its host, and is refused if it could not " +
			"start there. If it shuts down only after the timeout, it boots again without the pending changes. " +
			"Automatic restart stays in force, but counts no failure. You can submit the command on any host. " + asksUnlessNamed + "\n\n" +
			"--rolling reboots one guest at a time, waits until its guest agent has connected again, and stops at the first failure. " +
			"If a guest has no connected agent, it reboots none, unless --delay says how long to wait instead.",
		example: "virtlvm guest reboot --tag web --rolling",
		flags: stopFlags(
			boolFlag("rolling", "Reboot each guest only when the previous one answers"),
			valueFlag("boot-timeout", "With --rolling, wait at most `DURATION` for each guest to answer", "5m"),
			valueFlag("delay", "With --rolling, give each guest a further `DURATION` to start its services", "0s"),
		),
	}, job)
}

func configureReboot(c *cli.Context, job *guestJob) error {
	warnOfTimeout(c)
	hasWaits := c.IsSet("boot-timeout") || c.IsSet("delay")
	switch {
	case !c.Bool("rolling") && hasWaits:
		return misuse(c, "--boot-timeout and --delay require --rolling")
	case !c.Bool("rolling"):
		return nil
	case c.Bool("detach"), c.IsSet("parallel") && c.Int("parallel") > 1:
		return misuse(c, "--rolling waits for one guest at a time, so it takes neither --detach nor --parallel")
	case c.IsSet("boot-timeout") && c.Duration("boot-timeout") <= 0:
		return usageError("--boot-timeout must be greater than zero")
	}
	job.isRolling = true
	return nil
}

// agentOf returns the api.GuestSettings.Agent of a guest.
func (b batch) agentOf(r *guestRun) (string, error) {
	return limited(b.c, quick, func(ctx context.Context) (string, error) {
		settings, err := b.conn.GuestSettings(ctx, r.name)
		return settings.Agent, err
	})
}

// checkAgent refuses a guest whose return from a reboot could not be seen.
func (b batch) checkAgent(r *guestRun) error {
	agent, err := b.agentOf(r)
	if err != nil {
		return err
	}
	r.hasAgent = agent == api.AgentConnected
	if agent == "" {
		return api.NewError(api.KindInUse, "it is not running; leave it out, or omit --rolling")
	}
	if !r.hasAgent && b.c.Duration("delay") <= 0 {
		return api.NewError(api.KindUnsupported,
			"it has no connected guest agent that could answer; run qemu-guest-agent in it, or wait a fixed time, as with --delay 2m")
	}
	return nil
}

// haltedBy returns the guest whose failure has ended a rolling reboot, or nil.
func (b batch) haltedBy() *guestRun {
	for _, r := range b.runs {
		if b.job.isRolling && r.err != nil {
			return r
		}
	}
	return nil
}

// roll reboots the guests one after the other, up to the first failure.
func (b batch) roll() {
	failed := b.haltedBy()
	var turn sync.Mutex
	b.each(1, func(r *guestRun) error {
		if failed != nil {
			r.skipped = "it was not rebooted, because the command stopped at " + failed.name
			return nil
		}
		err := b.rebootAndWait(r, &turn)
		if err != nil {
			failed = r
		}
		return err
	})
}

func (b batch) rebootAndWait(r *guestRun, turn *sync.Mutex) error {
	if err := b.submit(r, turn); err != nil {
		return err
	}
	if err := b.await(r); err != nil {
		return err
	}
	began := time.Now()
	if err := b.awaitGuest(r); err != nil {
		return err
	}
	r.boot = "but without a guest agent its boot is unconfirmed"
	if r.hasAgent {
		r.boot = "and answered after " + duration(time.Since(began))
	}

	delay := b.c.Duration("delay")
	if delay <= 0 {
		return nil
	}
	b.sleep(delay)
	return b.awaitGuest(r) // it may have failed meanwhile
}

// awaitGuest waits until a guest runs, and its agent is connected if it had one. A query may fail meanwhile, as a daemon restarts.
func (b batch) awaitGuest(r *guestRun) error {
	timeout := cmp.Or(b.c.Duration("boot-timeout"), defaultBootTimeout)
	for deadline := time.Now().Add(timeout); ; b.sleep(b.p.pause) {
		agent, err := b.agentOf(r)
		isBack := agent == api.AgentConnected || (agent != "" && !r.hasAgent)
		switch {
		case b.c.Err() != nil:
			return api.NewError(api.KindUnknown, "it was rebooted, but the wait for its answer was interrupted")
		case isBack:
			return nil
		case time.Now().Before(deadline):
			continue
		case err != nil:
			return api.Errorf(api.KindUnknown, "it was rebooted, but cannot be observed: %v", err)
		case agent == "":
			return fmt.Errorf("it was rebooted, but is no longer running; see %s", api.Advise("virtlvm guest show %s", r.name))
		}
		return fmt.Errorf("it was rebooted, but its guest agent has not answered within %s; see %s",
			duration(timeout), api.Advise("virtlvm guest console %s", r.name))
	}
}
