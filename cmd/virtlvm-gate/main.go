// Command virtlvm-gate answers libvirt's lockd driver on a socket that systemd passes to it. See package gate.
package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/activation"
	"github.com/coreos/go-systemd/v22/daemon"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/client"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/san/lvm"
)

// patience is gate.Gate.Patience. libvirt answers no call for the guest meanwhile.
const patience = 5 * time.Second

func main() {
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	if err := serve(log); err != nil {
		fmt.Fprintln(os.Stderr, "virtlvm-gate:", err)
		os.Exit(1)
	}
}

func serve(log *slog.Logger) error {
	listener, err := activatedListener()
	if err != nil {
		return err
	}
	g, err := newGate(log)
	if err != nil {
		return err
	}
	// systemd keeps the socket, so later calls wait for the next process.
	stopping, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	context.AfterFunc(stopping, func() {
		if err := listener.Close(); err != nil {
			log.Warn("cannot close the socket", "err", err)
		}
	})
	if _, err := daemon.SdNotify(false, daemon.SdNotifyReady); err != nil {
		return fmt.Errorf("cannot notify systemd: %w", err)
	}
	timeout, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		return err
	}
	if timeout > 0 {
		go feedWatchdog(log, timeout/4)
	}
	return g.Serve(context.Background(), listener)
}

// newGate uses the default paths, like the hook, so that a faulty configuration file cannot stop it.
func newGate(log *slog.Logger) (*gate.Gate, error) {
	store := gate.StoreIn(filepath.Dir(api.SocketPath))
	if err := os.MkdirAll(store.Dir, 0o700); err != nil {
		return nil, err
	}
	runner := run.NewExec(run.ExecOptions{OutDir: store.Dir})
	return &gate.Gate{
		Store:      store,
		StatusDir:  "/run/libvirt/qemu",
		Resolver:   &domain.Resolver{},
		LVM:        lvm.New(runner, "/sys"),
		QEMU:       gate.ImageLocks{Proc: "/proc"},
		Runner:     runner,
		Ask:        ask,
		BreakGlass: breakGlass,
		Patience:   patience,
		Log:        log,
	}, nil
}

// ask connects for each call, because virtlvmd may have restarted.
func ask(ctx context.Context, call api.HookCall) (api.HookVerdict, error) {
	c := client.New(client.Options{})
	defer c.Close()
	return c.Hook(ctx, call)
}

func breakGlass() bool {
	_, err := os.Lstat(api.BreakGlassPath)
	return err == nil
}

func activatedListener() (net.Listener, error) {
	listeners, err := activation.Listeners()
	if err != nil {
		return nil, err
	}
	var ours net.Listener
	for _, l := range listeners {
		switch {
		case l == nil:
		case filepath.Base(l.Addr().String()) == filepath.Base(gate.SocketPath):
			ours = l
		default: // that of virt-admin
			go gate.Dismiss(l)
		}
	}
	if ours == nil {
		return nil, errors.New("systemd has not passed " + gate.SocketPath + "; enable the gate with 'virtlvm setup --gate on'")
	}
	return ours, nil
}

func feedWatchdog(log *slog.Logger, interval time.Duration) {
	for range time.Tick(interval) {
		if _, err := daemon.SdNotify(false, daemon.SdNotifyWatchdog); err != nil {
			log.Warn("cannot notify systemd", "err", err)
		}
	}
}
