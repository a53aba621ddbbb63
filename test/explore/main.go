// Explore runs the tests that the release check leaves out, least recently run first and with new seeds.
// Run it from the root of the tree, through make explore; see docs/development/testing.md.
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
	"strings"
	"syscall"
	"time"
)

func main() {
	only := flag.String("only", "", "select the tests whose name matches `REGEX`")
	duration := flag.Duration("for", time.Hour, "begin no test after `DURATION`")
	list := flag.Bool("list", false, "print the latest result of each test, and run none")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	r, err := newRunner(ctx, *only)
	switch {
	case err != nil:
	case *list:
		r.list()
	default:
		err = r.explore(ctx, *duration)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "explore:", err)
		os.Exit(1)
	}
}

func newRunner(ctx context.Context, only string) (*runner, error) {
	selected, err := regexp.Compile(only)
	if err != nil {
		return nil, fmt.Errorf("invalid selection: %w", err)
	}
	state, err := stateDir()
	if err != nil {
		return nil, err
	}
	known, err := loadResults(filepath.Join(state, "results.jsonl"))
	if err != nil {
		return nil, err
	}
	commit, err := output(ctx, "git", "describe", "--always", "--dirty", "--exclude=*")
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(state, time.Now().Format("20060102-150405"))
	r := &runner{commit: strings.TrimSpace(commit), dir: dir, results: known, out: os.Stdout}
	all, err := catalog(ctx, filepath.Join(r.dir, "packages"))
	if err != nil {
		return nil, err
	}
	r.groups = selectTests(all, selected)
	if len(r.groups) == 0 {
		return nil, errors.New("no test matches the selection; see 'make explore-list'")
	}
	return r, nil
}

func stateDir() (string, error) {
	if dir := os.Getenv("EXPLORE_DIR"); dir != "" {
		return filepath.Abs(dir)
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".local/state/virtlvm-explore"), err
}
