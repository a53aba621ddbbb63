// Package audit records what people do on this host, and combines the records of all hosts. It never makes a request fail.
package audit

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// formatVersion is that of the lines of a file. A reader skips any other.
var formatVersion = model.DirAudit.Version

// line is the state of an entry. It replaces the earlier lines with its ID.
type line struct {
	Version int    `json:"version"`
	ID      string `json:"id"`
	api.AuditEntry
	// UUIDs are those of its guests, by name, as far as they could be found.
	UUIDs map[string]string `json:"uuids,omitempty"`
}

// withdrawn is the result of a request that has only repeated an earlier one. It is not listed.
const withdrawn = "repeated"

// store keeps one file of JSON lines for each day (UTC) on which an entry began. It is not part of the journal, so that it
// outlives the loss of that, and never competes with a hook for its lock.
type store struct {
	dir string
	mu  sync.Mutex
}

const suffix = ".jsonl"

func fileOf(t time.Time) string { return t.UTC().Format(time.DateOnly) + suffix }

func (s *store) append(l line) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	text, err := json.Marshal(l)
	if err == nil {
		err = os.MkdirAll(s.dir, 0o700)
	}
	if err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(s.dir, fileOf(l.Time)), os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	if isTorn(f) {
		text = append([]byte("\n"), text...)
	}
	_, err = f.Write(append(text, '\n'))
	return errors.Join(err, f.Sync(), f.Close())
}

// isTorn reports whether a crash or a full disk has left the last line incomplete.
func isTorn(f *os.File) bool {
	last := []byte{'\n'}
	if end, _ := f.Seek(0, io.SeekEnd); end > 0 { //nolint:errcheck // the write reports a broken file
		_, _ = f.ReadAt(last, end-1) //nolint:errcheck // the write reports a broken file
	}
	return last[0] != '\n'
}

// files returns the names of the files, newest first.
func (s *store) files() (names []string, _ error) {
	entries, err := os.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range slices.Backward(entries) {
		if strings.HasSuffix(e.Name(), suffix) {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// read returns the last state of each entry in a file, newest first.
func (s *store) read(name string) (all []line, _ error) {
	text, err := os.ReadFile(filepath.Join(s.dir, name))
	index := map[string]int{}
	for raw := range bytes.Lines(text) {
		var l line
		if json.Unmarshal(raw, &l) != nil || l.Version != formatVersion {
			continue
		}
		if i, known := index[l.ID]; known {
			all[i] = l
		} else {
			index[l.ID], all = len(all), append(all, l)
		}
	}
	slices.Reverse(all)
	slices.SortStableFunc(all, func(a, b line) int { return b.Time.Compare(a.Time) })
	return all, err
}

// find returns up to limit of the lines between two optional times that match, newest first.
func (s *store) find(since, until time.Time, limit int, matches func(line) bool) (found []line, _ error) {
	names, err := s.files()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if name < fileOf(since) || !until.IsZero() && name > fileOf(until) {
			continue
		}
		lines, err := s.read(name)
		if err != nil {
			return nil, err
		}
		for _, l := range lines {
			if l.Result != withdrawn && !l.Time.Before(since) && (until.IsZero() || !l.Time.After(until)) && matches(l) {
				found = append(found, l)
			}
		}
		if len(found) >= limit {
			return found[:limit], nil
		}
	}
	return found, nil
}

// prune removes the days before that of a time.
func (s *store) prune(before time.Time) error {
	names, err := s.files()
	for _, name := range names {
		if name < fileOf(before) {
			err = errors.Join(err, os.Remove(filepath.Join(s.dir, name)))
		}
	}
	return err
}
