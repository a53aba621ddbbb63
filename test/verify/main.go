// Verify runs every test that needs no emulated host, and keeps the results so that it can be resumed.
// Run it from the root of the tree, through make verify; see docs/development/testing.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
)

func main() {
	only := flag.String("only", "", "select the tests whose name matches `REGEX`")
	since := flag.String("since", "", "also accept the results of `COMMIT` and of later commits")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := verify(ctx, flag.Arg(0), *only, *since)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "verify:", err)
		os.Exit(1)
	}
}

func verify(ctx context.Context, action, only, since string) error {
	if !slices.Contains([]string{"run", "failed", "list"}, action) {
		return errors.New("usage: verify [-only REGEX] [-since COMMIT] run|failed|list")
	}
	selected, err := regexp.Compile(only)
	if err != nil {
		return fmt.Errorf("invalid selection: %w", err)
	}
	r, err := newRunner(ctx, since)
	if err != nil {
		return err
	}
	all, err := catalog(ctx, filepath.Join(r.dir, "packages"))
	if err != nil {
		return err
	}
	if r.groups, err = selectTests(all, selected); err != nil {
		return err
	}
	switch action {
	case "list":
		r.list(fail, skip, notRun)
		r.summarize()
		return nil
	case "failed":
		err = r.runFailed(ctx)
	default:
		err = r.runPending(ctx)
	}
	r.list(fail)
	complete := r.summarize()
	if err == nil && !complete {
		return errors.New("not all tests have passed; see 'make verify-list'")
	}
	return err
}

func newRunner(ctx context.Context, since string) (*runner, error) {
	dir, err := stateDir()
	if err != nil {
		return nil, err
	}
	commits, err := acceptedCommits(ctx, since)
	if err != nil {
		return nil, err
	}
	known, err := loadResults(filepath.Join(dir, "results.jsonl"), commits)
	if err != nil {
		return nil, err
	}
	head := commits[0]
	return &runner{
		commit: head, dir: filepath.Join(dir, head), results: known, out: os.Stdout,
		checkTree: func() error { return checkTree(ctx, head) },
	}, nil
}

func stateDir() (string, error) {
	if dir := os.Getenv("VERIFY_DIR"); dir != "" {
		return filepath.Abs(dir)
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".local/state/virtlvm-verify"), err
}
