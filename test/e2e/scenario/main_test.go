//go:build e2e

package scenario

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"virtlvm/test/e2e/cluster"
)

// suite is what all scenarios share.
var suite struct {
	ctx     context.Context
	cluster *cluster.Cluster
	disks   disks
	debs    cluster.Debs
	logs    string

	selection *selection
}

// disks are the volumes of the scenarios' guests. They are made once, since each costs
// some seconds, and are inactive between scenarios.
type disks struct {
	one, two       cluster.Volume // raw, with the counting boot sector
	base, mid, top cluster.Volume // a qcow2 chain
}

func (d disks) all() []cluster.Volume {
	return []cluster.Volume{d.one, d.two, d.base, d.mid, d.top}
}

// TestMain boots the cluster once, installs virtlvm and takes everything down at the end,
// also after an interrupt. Environment: E2E_IMAGE, a folder made by image/build.sh;
// E2E_OLD_DEB and E2E_NEW_DEB, the packages; E2E_DIR, the run folder, which the caller
// removes; E2E_LOGS, where evidence of failures goes; E2E_HOLD=1 keeps the cluster up
// after the scenarios until an interrupt.
func TestMain(m *testing.M) {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	code, err := runSuite(ctx, m)
	stop()
	if err == nil {
		err = suite.selection.check()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
		code = max(code, 1)
	}
	os.Exit(code)
}

func runSuite(ctx context.Context, m *testing.M) (code int, err error) {
	// A timeout of the testing package ends the process on the spot. Ours comes earlier
	// and leaves time for evidence.
	if d, ok := flag.Lookup("test.timeout").Value.(flag.Getter).Get().(time.Duration); ok && d > 6*time.Minute {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, d-3*time.Minute, errors.New("the suite's time is over"))
		defer cancel()
	}
	ctx, crashed := context.WithCancelCause(ctx)
	defer crashed(nil)
	suite.ctx, suite.logs = ctx, os.Getenv("E2E_LOGS")
	suite.debs = cluster.Debs{Old: os.Getenv("E2E_OLD_DEB"), New: os.Getenv("E2E_NEW_DEB")}
	begin := time.Now()
	say := func(format string, args ...any) {
		fmt.Printf("e2e %4.0fs  %s\n", time.Since(begin).Seconds(), fmt.Sprintf(format, args...))
	}
	opts := cluster.Options{
		Image: os.Getenv("E2E_IMAGE"), Emulator: os.Getenv("E2E_EMULATOR"), Dir: os.Getenv("E2E_DIR"), Scripts: "container",
		Log: say, Crashed: crashed, ThirdHost: haHosts(),
	}
	if opts.Profile, err = cluster.ParseProfile(os.Getenv("PROFILE")); err != nil {
		return 1, err
	}
	suite.selection = newSelection(opts.Profile.Container)
	if suite.selection.list {
		crashed(errors.New("a listing has no hosts")) // the tests then omit their clean-up
		suite.cluster = &cluster.Cluster{Profile: opts.Profile}
		return m.Run(), nil
	}
	defer func() {
		if omitted := suite.selection.omitted; len(omitted) > 0 {
			say("omitted for what they need: %s", strings.Join(omitted, ", "))
		}
	}()
	if dir := os.Getenv("E2E_ATTACH"); dir != "" {
		opts.Dir = dir
		return runAttached(ctx, m, opts)
	}
	c, err := cluster.Start(ctx, opts)
	if err != nil {
		return 1, err
	}
	suite.cluster = c
	defer func() {
		if os.Getenv("E2E_HOLD") != "" && ctx.Err() == nil {
			if err != nil {
				say("failed: %v", err)
			}
			for _, h := range c.Hosts() {
				say("%s: %s", h.Name, h.SSH())
			}
			say("holding; interrupt to end:\n  E2E_ATTACH=%s", opts.Dir)
			err = errors.Join(err, c.Hold(ctx))
		}
		err = errors.Join(err, c.Close())
	}()
	if stockHosts() {
		return m.Run(), nil
	}
	if err := c.ApplyProfile(ctx); err != nil {
		return 1, errors.Join(err, collect("setup"))
	}
	if haHosts() || opts.Profile.UML {
		if err := c.UseWatchdogs(ctx); err != nil {
			return 1, errors.Join(err, collect("setup"))
		}
	}
	// Neither needs the other, and both mostly wait.
	err = cluster.Together(
		func() error {
			if err := c.MakeVG(ctx); err != nil {
				return err
			}
			return makeDisks(ctx, c)
		},
		func() error { return c.Install(ctx, suite.debs.New) },
	)
	if err == nil { // the set-up must survive a power cut
		err = c.All(func(h *cluster.Host) error {
			_, err := h.Must(ctx, "sync")
			return err
		})
	}
	if err != nil {
		return 1, errors.Join(err, collect("setup"))
	}
	fmt.Printf("install log of %s:\n%s\n", c.A.Name, c.A.InstallLog)
	say("%s is shared by all hosts, virtlvm is installed, its hook is called", cluster.VG)
	code = m.Run()
	say("scenarios are done")
	if ctx.Err() == nil && os.Getenv("E2E_HOLD") == "" {
		// They can be removed only where nothing of them is left.
		err = c.RemoveVolumes(ctx, suite.disks.all()...)
	}
	return code, errors.Join(err, context.Cause(ctx))
}

// stockHosts reports whether the suite itself installs virtlvm and creates the volume group.
func stockHosts() bool { return os.Getenv("E2E_STOCK") != "" }

// haHosts reports whether the suite runs on three hosts with watchdogs.
func haHosts() bool { return os.Getenv("E2E_HA") != "" }

// runAttached runs the scenarios on held hosts, with the build that is installed there.
func runAttached(ctx context.Context, m *testing.M, opts cluster.Options) (code int, err error) {
	if suite.cluster, err = cluster.Attach(ctx, opts); err == nil && !stockHosts() {
		err = makeDisks(ctx, suite.cluster)
	}
	if err != nil {
		return 1, err
	}
	return m.Run(), nil
}

// makeDisks creates the common volumes unless they exist.
func makeDisks(ctx context.Context, c *cluster.Cluster) error {
	names := []string{"vm1", "vm2", "base", "mid", "top"}
	v, err := c.Volumes(ctx, names...)
	exist := err == nil
	if !exist {
		v, err = c.CreateVolumes(ctx, 32, names...)
	}
	if err != nil {
		return err
	}
	suite.disks = disks{one: v[0], two: v[1], base: v[2], mid: v[3], top: v[4]}
	if exist {
		return nil
	}
	return cluster.Together(
		func() error { return c.A.MakeBootable(ctx, v[0], v[1]) },
		func() error { return c.B.MakeChain(ctx, v[2], v[3], v[4]) },
	)
}

// collect keeps evidence under a name. It works also when the suite was interrupted.
func collect(name string) error {
	if suite.logs == "" {
		return nil
	}
	return suite.cluster.Collect(context.WithoutCancel(suite.ctx), filepath.Join(suite.logs, name))
}
