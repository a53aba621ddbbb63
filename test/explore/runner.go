package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// runner runs tests and records their results.
type runner struct {
	groups   []group
	results  *results
	commit   string
	dir      string // for the logs and packages of this run
	out      io.Writer
	deadline time.Time
	ran      []result
}

// explore runs tests until ctx ends or the time is up. It lets a test finish, because one that is longer than the duration
// would otherwise be the least recently run for ever.
func (r *runner) explore(ctx context.Context, duration time.Duration) error {
	r.deadline = time.Now().Add(duration)
	for ctx.Err() == nil {
		g, tests := r.nextBatch()
		if err := r.runBatch(ctx, g, tests); err != nil {
			return err
		}
		if r.timeIsUp() {
			break
		}
	}
	return r.summarize()
}

func (r *runner) timeIsUp() bool { return !time.Now().Before(r.deadline) }

func (r *runner) createLog() (*os.File, error) {
	if err := os.MkdirAll(r.dir, 0o755); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(r.dir, time.Now().Format("150405-"))
	if err != nil {
		return nil, err
	}
	return os.Create(filepath.Join(dir, "log"))
}

// runBatch runs tests in one process with a new seed, and records each result as soon as it is printed.
func (r *runner) runBatch(ctx context.Context, g group, tests []string) (err error) {
	log, err := r.createLog()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	seed := 1 + rand.IntN(1e9)
	fmt.Fprintf(r.out, "running %d of %s with seed %d; see %s\n", len(tests), g.name, seed, log.Name())

	reported := map[string]outcome{}
	previous := time.Now()
	record := func(test string, o outcome) error {
		reported[test] = o
		res := result{Test: g.id(test), Commit: r.commit, Seed: seed, Outcome: o, Time: time.Now(), Log: log.Name()}
		res.Seconds = int(res.Time.Sub(previous).Seconds())
		previous = res.Time
		r.ran = append(r.ran, res)
		fmt.Fprintf(r.out, "%-7s %s\n", o, res.Test)
		return r.results.add(res)
	}
	ctx, endBatch := context.WithCancel(ctx)
	defer endBatch()
	cmd := command(ctx, g.argv(tests, seed)...)
	cmd.Env = append(cmd.Env, "E2E_LOGS="+filepath.Dir(log.Name()), fmt.Sprint("SEED=", seed))
	cmd.Stdout = &lineWriter{handle: func(line string) error {
		e := g.parse(line)
		if _, err := log.WriteString(e.Output); err != nil {
			return err
		}
		if ctx.Err() != nil || !e.Action.final() || !slices.Contains(tests, e.Test) {
			return nil
		}
		if reported[e.Test].final() { // the summary of a failed run quotes its output
			return nil
		}
		// A test that has failed may still print its reason.
		if r.timeIsUp() && e.Action != fail {
			endBatch()
		}
		return record(e.Test, e.Action)
	}}
	cmd.Stderr = cmd.Stdout
	exit := cmd.Run()
	if ctx.Err() != nil {
		return nil
	}
	if exit != nil {
		fmt.Fprintln(log, "explore:", exit)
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
		return nil // if that test has ended the process, a later batch takes the rest
	}
	silent := slices.DeleteFunc(slices.Clone(tests), func(test string) bool { return reported[test].final() })
	if exit != nil && len(silent) == 0 {
		return tests // any of them may have broken the final clean-up
	}
	return silent
}
