package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"
)

const resultVersion = 1

// outcome has the values of the actions of go test -json.
type outcome string

const (
	notRun outcome = ""
	pass   outcome = "pass"
	fail   outcome = "fail"
	skip   outcome = "skip"
)

func (o outcome) final() bool { return o == pass || o == fail || o == skip }

// result is a line of the results file.
type result struct {
	Version int       `json:"version"`
	Test    string    `json:"test"`
	Commit  string    `json:"commit"`
	Outcome outcome   `json:"outcome"`
	Time    time.Time `json:"time"`
	Log     string    `json:"log"`
}

// results is a file that only grows, so that several runs can share it.
type results struct {
	path   string
	latest map[string]result // by test
	failed map[string]result // the latest failure, by test
}

// loadResults reads the results of some commits, which are given newest first. A newer commit takes precedence.
func loadResults(path string, commits []string) (*results, error) {
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	byCommit := map[string][]result{}
	for line := range bytes.Lines(data) {
		var r result
		if json.Unmarshal(line, &r) != nil {
			continue // a crash has cut it short
		}
		if r.Version != resultVersion {
			return nil, fmt.Errorf("%s has the unknown version %d; set VERIFY_DIR to another directory", path, r.Version)
		}
		byCommit[r.Commit] = append(byCommit[r.Commit], r)
	}
	all := &results{path: path, latest: map[string]result{}, failed: map[string]result{}}
	for _, commit := range slices.Backward(commits) {
		for _, r := range byCommit[commit] {
			all.note(r)
		}
	}
	return all, nil
}

func (all *results) note(r result) {
	all.latest[r.Test] = r
	if r.Outcome == fail {
		all.failed[r.Test] = r
	}
}

func (all *results) add(r result) error {
	r.Version = resultVersion
	line, err := json.Marshal(r)
	if err != nil {
		return err
	}
	file, err := os.OpenFile(all.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	all.note(r)
	_, err = fmt.Fprintf(file, "\n%s", line) // the previous line may be incomplete
	return errors.Join(err, file.Close())
}

// flaky reports whether a test has passed on a commit on which it had failed.
func (all *results) flaky(test string) bool {
	return all.latest[test].Outcome == pass && all.failed[test].Commit == all.latest[test].Commit
}
