package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"
)

var errInterrupted = errors.New("interrupted; repeat the command to continue")

// runner runs tests and records their results.
type runner struct {
	groups    []group
	results   *results
	commit    string
	dir       string // for the commit's logs and packages
	checkTree func() error
	out       io.Writer
}

func (r *runner) testsWith(g group, o outcome) []string {
	return slices.DeleteFunc(slices.Clone(g.tests), func(test string) bool { return r.results.latest[g.id(test)].Outcome != o })
}

// runPending runs the tests that have no result. Each batch gives at least one of them a result.
func (r *runner) runPending(ctx context.Context) error {
	for _, g := range r.groups {
		for tests := r.testsWith(g, notRun); len(tests) > 0; tests = r.testsWith(g, notRun) {
			if err := r.runBatch(ctx, g, tests[:min(g.batch, len(tests))]); err != nil {
				return err
			}
		}
	}
	return nil
}

// runFailed runs each failed test by itself, because another test may have caused its failure.
func (r *runner) runFailed(ctx context.Context) error {
	for _, g := range r.groups {
		for _, test := range r.testsWith(g, fail) {
			if err := r.runBatch(ctx, g, []string{test}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *runner) createLog() (*os.File, error) {
	if err := os.MkdirAll(r.dir, 0o755); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(r.dir, time.Now().Format("0102-150405-"))
	if err != nil {
		return nil, err
	}
	return os.Create(filepath.Join(dir, "log"))
}

// runBatch runs tests in one process, and records each result as soon as it is printed.
func (r *runner) runBatch(ctx context.Context, g group, tests []string) (err error) {
	if err := r.checkTree(); err != nil {
		return err
	}
	log, err := r.createLog()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	fmt.Fprintf(r.out, "running %d of %s; see %s\n", len(tests), g.name, log.Name())

	reported := map[string]outcome{}
	record := func(test string, o outcome) error {
		reported[test] = o
		fmt.Fprintf(r.out, "%-7s %s\n", o, g.id(test))
		return r.results.add(result{Test: g.id(test), Commit: r.commit, Outcome: o, Time: time.Now(), Log: log.Name()})
	}
	cmd := command(ctx, g.argv(tests)...)
	cmd.Env = append(cmd.Env, "E2E_LOGS="+filepath.Dir(log.Name()))
	cmd.Stdout = &lineWriter{handle: func(line string) error {
		e := g.parse(line)
		if _, err := log.WriteString(e.Output); err != nil {
			return err
		}
		if ctx.Err() != nil || !e.Action.final() || !slices.Contains(tests, e.Test) {
			return nil
		}
		return record(e.Test, e.Action)
	}}
	cmd.Stderr = cmd.Stdout
	exit := cmd.Run()
	if ctx.Err() != nil {
		return errInterrupted
	}
	if exit != nil {
		fmt.Fprintln(log, "verify:", exit)
	} else if g.byExitStatus {
		return record(tests[0], pass)
	}
	for _, test := range blamed(tests, reported, exit) {
		if err := record(test, fail); err != nil {
			return err
		}
	}
	return nil
}

// blamed returns the tests that count as failed although their process has not said so.
func blamed(tests []string, reported map[string]outcome, exit error) []string {
	if slices.Contains(slices.Collect(maps.Values(reported)), fail) {
		return nil // if that test has ended the process, the next batch takes the rest
	}
	silent := slices.DeleteFunc(slices.Clone(tests), func(test string) bool { return reported[test].final() })
	if exit != nil && len(silent) == 0 {
		return tests // any of them may have broken the final clean-up
	}
	return silent
}
