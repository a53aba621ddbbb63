package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"
)

const resultVersion = 1

// outcome has the values of the actions of go test -json.
type outcome string

const (
	pass outcome = "pass"
	fail outcome = "fail"
	skip outcome = "skip"
)

func (o outcome) final() bool { return o == pass || o == fail || o == skip }

// result is a line of the results file.
type result struct {
	Version int       `json:"version"`
	Test    string    `json:"test"`
	Commit  string    `json:"commit"`
	Seed    int       `json:"seed"`
	Outcome outcome   `json:"outcome"`
	Seconds int       `json:"seconds"` // since the previous result of its process
	Time    time.Time `json:"time"`
	Log     string    `json:"log"`
}

// results is a file that only grows, so that several runs can share it.
type results struct {
	path   string
	latest map[string]result // by test
}

func loadResults(path string) (*results, error) {
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	all := &results{path: path, latest: map[string]result{}}
	for line := range bytes.Lines(data) {
		var r result
		if json.Unmarshal(line, &r) != nil {
			continue // a crash has cut it short
		}
		if r.Version != resultVersion {
			return nil, fmt.Errorf("%s has the unknown version %d; set EXPLORE_DIR to another directory", path, r.Version)
		}
		all.latest[r.Test] = r
	}
	return all, nil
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
	all.latest[r.Test] = r
	_, err = fmt.Fprintf(file, "\n%s", line) // the previous line may be incomplete
	return errors.Join(err, file.Close())
}
