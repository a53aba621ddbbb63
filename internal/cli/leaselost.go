package cli

import (
	"context"
	"errors"
	"fmt"
	"log/syslog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/cli/leaselost"
)

func (p *program) leaseLostCommand() *cli.Command {
	return spec{
		name:    "lease-lost",
		args:    "VG",
		summary: "Stop all I/O to a volume group after lease loss",
		text: "Started by lvmlockctl if lvm.conf(5) contains `lvmlockctl_kill_command = \"/usr/bin/virtlvm lease-lost\"`. " +
			"Kills the local QEMU processes that have a volume of VG open, and replaces the volumes' device-mapper tables " +
			"with error targets. It does not depend on the daemon, LVM or the storage. Requires root.\n\n" +
			"Exits with status 0 only after verifying the result. lvmlockctl then drops the locks so that other hosts can " +
			"acquire them. Otherwise the watchdog resets this host.",
		example: "virtlvm lease-lost vg_san --yes",
		flags:   []cli.Flag{boolFlag("yes", "Kill the guests even when run from a terminal")},
		local:   true,
		run:     p.leaseLost,
	}.command()
}

func (p *program) leaseLost(c *cli.Context, args []string) error {
	vg := args[0]
	switch {
	case terminal(os.Stdin) && !c.Bool("yes"):
		return usageError("lease-lost kills all local guests that use %s, even if its leases are intact; specify --yes to proceed", cell(vg))
	case os.Geteuid() != 0:
		return api.NewError(api.KindForbidden, "lease-lost must be run as root")
	}
	// The caller may have closed the output.
	signal.Ignore(syscall.SIGPIPE)
	var messages []string
	logf := func(format string, args ...any) {
		messages = append(messages, fmt.Sprintf(format, args...))
		_, _ = fmt.Fprintf(c.App.ErrWriter, "virtlvm: "+format+"\n", args...)
	}
	dir, err := os.MkdirTemp("/run", "virtlvm-lease-lost-") // in memory
	if err != nil {
		return fmt.Errorf("cannot create a directory for the output of dmsetup: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	stopper := leaselost.New(dir, logf)
	ctx, cancel := context.WithTimeout(c.Context, leaselost.Limit(stopper.WatchdogTimeout(c.Context)))
	defer cancel()
	if err = stopper.Stop(ctx, vg); err != nil {
		err = errors.New(strings.ReplaceAll(err.Error(), "\n", "; "))
		messages = append(messages, err.Error())
	}
	toSyslog(vg, messages)
	return err
}

// toSyslog logs messages, without waiting long for a blocked syslog.
func toSyslog(vg string, messages []string) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		log, err := syslog.New(syslog.LOG_CRIT|syslog.LOG_DAEMON, "virtlvm")
		if err != nil {
			return
		}
		for _, text := range messages {
			_, _ = fmt.Fprintf(log, "the leases of %s are lost: %s", vg, text)
		}
		_ = log.Close()
	}()
	select {
	case <-done:
	case <-time.After(2 * time.Second):
	}
}
